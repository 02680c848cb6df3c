# The same service for a language model on NVIDIA GPUs. vLLM batches requests itself.
name: inference-gpu

services:
  model:
    image: vllm/vllm-openai:v0.11.0
    command: ["--model", "${MODEL:-Qwen/Qwen2.5-1.5B-Instruct}", "--port", "8000"]
    gpus: [{driver: nvidia, count: 1}]
    shm_size: 2G
    ports: ["8000:8000"]
    restart: unless-stopped
    x-ingress: {host: "llm.${DOMAIN:-localhost}", tls: false}
    x-health:
      # Each new replica downloads the model first.
      ready: {http: {path: /health, port: 8000}, start_period: 15m}
      live: {http: {path: /health, port: 8000}, start_period: 15m}
    x-autoscale:
      min: 1
      max: 4
      requests: 5
    # Long answers are streamed, and need time to finish.
    x-rollout: {drain: 60s}
    deploy:
      # An update needs one free GPU.
      update_config: {order: start-first, failure_action: rollback}
