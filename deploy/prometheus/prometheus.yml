# Scrapes all agents whose addresses these names have. The first is the headless service of Kubernetes: write its
# namespace in place of `default`. The second is the service of Compose. Elsewhere replace dns_sd_configs by
# `static_configs: [{targets: ["10.0.0.5:7948"]}]`.
rule_files: [headcount.rules.yml]

scrape_configs:
  # The rules and the dashboard take each job as one cluster.
  - job_name: headcount
    scrape_interval: 15s
    dns_sd_configs:
      - names: [headcount.default.svc.cluster.local, headcount]
        type: A # AAAA if the agents have only IPv6 addresses
        port: 7948
