# Merge this into your prometheus.yml. Other machines can read the metrics only if [http] listen is "{address}:9645".
rule_files: [kafka-node.rules.yml]
scrape_configs:
  - job_name: kafka-node
    scrape_interval: 15s
    static_configs:
      - targets: ["kafkanode1:9645", "kafkanode2:9645", "kafkanode3:9645"]
        # The alerts and the board tell clusters apart by this label.
        labels: {cluster: production}
