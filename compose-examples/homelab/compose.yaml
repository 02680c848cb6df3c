# Each app has a folder. To add one, copy a folder and list it here.
include:
  - start/compose.yaml
  - photos/compose.yaml
  - calendar/compose.yaml
