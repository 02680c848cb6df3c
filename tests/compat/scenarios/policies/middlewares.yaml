middlewares:
  login:
    allow: lan
    rate_limit: 10/s
