# How a Prometheus in the cluster scrapes the pods of anel.yaml; see README.md.
scrape_configs:
  - job_name: anel
    scheme: https
    tls_config:
      ca_file: /etc/prometheus/anel/ca.crt
      # Prometheus connects to each pod's IP address, which changes and is in no certificate.
      server_name: anel
    basic_auth:
      username: prometheus
      password_file: /etc/prometheus/anel/password
    kubernetes_sd_configs:
      - role: pod
        namespaces: {names: [default]}
        selectors: [{role: pod, label: app=anel}]
    relabel_configs:
      - source_labels: [__meta_kubernetes_pod_container_port_name]
        regex: http
        action: keep
      - source_labels: [__meta_kubernetes_pod_name]
        target_label: instance
