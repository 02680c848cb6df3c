services:
  photos:
    image: example/photos
    x-ingress: photos.example.org
    x-autoscale: { min: 0, max: 3, requests: 50 }
  api:
    image: example/api
    x-ingress: { host: example.org, path: /api, port: 8080, strip_prefix: true, allow: [10.0.0.0/8] }
