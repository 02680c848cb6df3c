scrape_configs:
  - job_name: first
    static_configs: [{ targets: ["localhost:9090"] }]
