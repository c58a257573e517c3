# Each alert is checked at a time when it must be quiet and at one when it must fire, for the faulty series only.
rule_files: [../mesh-rules.yml]
evaluation_interval: 1m

tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="mesh-fleet", instance="c:7408"}', values: 0x60 }
      - { series: 'up{job="mesh-ingress", instance="n1"}', values: 0x60 }
      - { series: 'up{job="mesh-ingress", instance="n2"}', values: 1x60 }
      - { series: 'up{job="other", instance="n1"}', values: 0x60 }
    alert_rule_test:
      - { eval_time: 1m, alertname: MeshControllerDown, exp_alerts: [] }
      - eval_time: 2m
        alertname: MeshControllerDown
        exp_alerts:
          - exp_labels: { severity: critical, job: mesh-fleet, instance: "c:7408" }
            exp_annotations:
              summary: Prometheus cannot scrape the controller at c:7408, so other Mesh alerts cannot fire.
              check: Look at the error on the Targets page of Prometheus, and run mesh doctor.
      - { eval_time: 4m, alertname: MeshTargetDown, exp_alerts: [] }
      - eval_time: 5m
        alertname: MeshTargetDown
        exp_alerts:
          - exp_labels: { severity: warning, job: mesh-ingress, instance: n1 }
            exp_annotations:
              summary: Prometheus cannot scrape mesh-ingress at n1.
              check: Look at the error on the Targets page of Prometheus.

  - interval: 1m
    input_series:
      - { series: 'mesh_collector_success{collector="jobs"}', values: 0x60 }
      - { series: 'mesh_collector_success{collector="nodes"}', values: 1x60 }
    alert_rule_test:
      - { eval_time: 4m, alertname: MeshCollectorFailing, exp_alerts: [] }
      - eval_time: 5m
        alertname: MeshCollectorFailing
        exp_alerts:
          - exp_labels: { severity: warning, collector: jobs }
            exp_annotations:
              summary: The controller cannot read its jobs metrics.
              check: mesh logs controller

  - interval: 1m
    input_series:
      - { series: 'mesh_builds_unfinished', values: 0x14 2x60 }
      - { series: 'mesh_builders_connected', values: 0x14 1x14 0x60 }
    alert_rule_test:
      - { eval_time: 39m, alertname: MeshNoBuilder, exp_alerts: [] }
      - eval_time: 40m
        alertname: MeshNoBuilder
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: Builds are waiting, and no builder is connected.
              check: mesh builder ls

  - interval: 1m
    input_series:
      - { series: 'mesh_node_up{node="n1"}', values: 0x60 }
      - { series: 'mesh_node_up{node="n2"}', values: 0 1x60 }
    alert_rule_test:
      - { eval_time: 1m, alertname: MeshNodeDown, exp_alerts: [] }
      - eval_time: 2m
        alertname: MeshNodeDown
        exp_alerts:
          - exp_labels: { severity: critical, node: n1 }
            exp_annotations:
              summary: Node n1 has stopped reporting.
              check: mesh node show n1

  - interval: 1m
    input_series:
      - { series: 'mesh_node_state{node="n1", state="failed"}', values: 1x4 stale }
      - { series: 'mesh_node_state{node="n1", state="refused"}', values: _x5 1x60 }
      - { series: 'mesh_node_state{node="n2", state="behind"}', values: 1x60 }
    alert_rule_test:
      - { eval_time: 9m, alertname: MeshNodeFailing, exp_alerts: [] }
      - eval_time: 10m
        alertname: MeshNodeFailing
        exp_alerts:
          - exp_labels: { severity: warning, node: n1 }
            exp_annotations:
              summary: Node n1 cannot apply its declaration, or is cloned.
              check: mesh node show n1

  - interval: 1m
    input_series:
      - { series: 'mesh_node_cpu_used_cores{node="n1"}', values: 95x60 }
      - { series: 'mesh_node_cpu_used_cores{node="n2"}', values: 85x60 }
      - { series: 'mesh_node_cpu_capacity_cores{node="n1"}', values: 100x60 }
      - { series: 'mesh_node_cpu_capacity_cores{node="n2"}', values: 100x60 }
    alert_rule_test:
      - { eval_time: 29m, alertname: MeshNodeCPUHigh, exp_alerts: [] }
      - eval_time: 30m
        alertname: MeshNodeCPUHigh
        exp_alerts:
          - exp_labels: { severity: warning, node: n1 }
            exp_annotations:
              summary: Node n1 uses 95% of its CPU.
              check: mesh top containers --node n1

  - interval: 1m
    input_series:
      - { series: 'mesh_node_memory_used_bytes{node="n1"}', values: 95x60 }
      - { series: 'mesh_node_memory_used_bytes{node="n2"}', values: 85x60 }
      - { series: 'mesh_node_memory_capacity_bytes{node="n1"}', values: 100x60 }
      - { series: 'mesh_node_memory_capacity_bytes{node="n2"}', values: 100x60 }
    alert_rule_test:
      - { eval_time: 9m, alertname: MeshNodeMemoryHigh, exp_alerts: [] }
      - eval_time: 10m
        alertname: MeshNodeMemoryHigh
        exp_alerts:
          - exp_labels: { severity: warning, node: n1 }
            exp_annotations:
              summary: Node n1 uses 95% of its memory.
              check: mesh top containers --node n1 --sort memory

  - interval: 1m
    input_series:
      - { series: 'mesh_node_disk_used_bytes{node="n1"}', values: 95x60 }
      - { series: 'mesh_node_disk_used_bytes{node="n2"}', values: 85x60 }
      - { series: 'mesh_node_disk_capacity_bytes{node="n1"}', values: 100x60 }
      - { series: 'mesh_node_disk_capacity_bytes{node="n2"}', values: 100x60 }
    alert_rule_test:
      - { eval_time: 9m, alertname: MeshNodeDiskHigh, exp_alerts: [] }
      - eval_time: 10m
        alertname: MeshNodeDiskHigh
        exp_alerts:
          - exp_labels: { severity: warning, node: n1 }
            exp_annotations:
              summary: Node n1 uses 95% of its disk.
              check: mesh node prune n1

  - interval: 1m
    input_series:
      - { series: 'mesh_module_replicas_ready{module="down"}', values: 0x60 }
      - { series: 'mesh_module_replicas_wanted{module="down"}', values: 2x60 }
      - { series: 'mesh_module_replicas_ready{module="degraded"}', values: 1x60 }
      - { series: 'mesh_module_replicas_wanted{module="degraded"}', values: 2x60 }
      - { series: 'mesh_module_replicas_ready{module="healthy"}', values: 2x60 }
      - { series: 'mesh_module_replicas_wanted{module="healthy"}', values: 2x60 }
      - { series: 'mesh_module_replicas_ready{module="stopped"}', values: 0x60 }
      - { series: 'mesh_module_replicas_wanted{module="stopped"}', values: 0x60 }
    alert_rule_test:
      - { eval_time: 4m, alertname: MeshModuleDown, exp_alerts: [] }
      - eval_time: 20m
        alertname: MeshModuleDown
        exp_alerts:
          - exp_labels: { severity: critical, module: down }
            exp_annotations:
              summary: Module down has no ready replica.
              check: mesh status down
      - { eval_time: 14m, alertname: MeshModuleDegraded, exp_alerts: [] }
      - eval_time: 15m
        alertname: MeshModuleDegraded
        exp_alerts:
          - exp_labels: { severity: warning, module: degraded }
            exp_annotations:
              summary: Module degraded has fewer ready replicas than it should.
              check: mesh status degraded

  - interval: 1m
    input_series:
      - { series: 'mesh_workload_restarts_total{module="shop", node="n1", resource="web"}', values: 0x20 1+1x20 }
      - { series: 'mesh_workload_restarts_total{module="blog", node="n1", resource="web"}', values: 50x20 0x20 }
    alert_rule_test:
      - { eval_time: 22m, alertname: MeshWorkloadRestarting, exp_alerts: [] }
      - eval_time: 25m
        alertname: MeshWorkloadRestarting
        exp_alerts:
          - exp_labels: { severity: warning, module: shop, node: n1, resource: web }
            exp_annotations:
              summary: shop/web keeps restarting on n1.
              check: mesh logs shop --node n1

  - interval: 1m
    input_series:
      - { series: 'mesh_workload_memory_used_bytes{module="shop", node="n1", resource="web"}', values: 95x60 }
      - { series: 'mesh_workload_memory_limit_bytes{module="shop", node="n1", resource="web"}', values: 100x60 }
      - { series: 'mesh_workload_memory_used_bytes{module="blog", node="n1", resource="web"}', values: 5000x60 }
    alert_rule_test:
      - { eval_time: 9m, alertname: MeshWorkloadMemoryHigh, exp_alerts: [] }
      - eval_time: 10m
        alertname: MeshWorkloadMemoryHigh
        exp_alerts:
          - exp_labels: { severity: warning, module: shop, node: n1, resource: web }
            exp_annotations:
              summary: shop/web on n1 uses 95% of its memory limit.
              check: mesh top containers shop

  - interval: 1m
    input_series:
      - { series: 'mesh_release_last_succeeded{module="shop"}', values: 0x70 }
      - { series: 'mesh_release_last_succeeded{module="blog"}', values: 1x70 }
      - { series: 'mesh_release_last_finished_timestamp_seconds{module="shop"}', values: 0x70 }
      - { series: 'mesh_release_last_finished_timestamp_seconds{module="blog"}', values: 0x70 }
    alert_rule_test:
      - { eval_time: 61m, alertname: MeshReleaseFailed, exp_alerts: [] }
      - eval_time: 1m
        alertname: MeshReleaseFailed
        exp_alerts:
          - exp_labels: { severity: warning, module: shop }
            exp_annotations:
              summary: The last release of shop failed or was cancelled.
              check: mesh history shop

  - interval: 1m
    input_series:
      - { series: 'mesh_release_unfinished_age_seconds{module="shop"}', values: 0+60x70 }
      - { series: 'mesh_release_unfinished_age_seconds{module="blog"}', values: 0x70 }
    alert_rule_test:
      - { eval_time: 60m, alertname: MeshReleaseStuck, exp_alerts: [] }
      - eval_time: 61m
        alertname: MeshReleaseStuck
        exp_alerts:
          - exp_labels: { severity: warning, module: shop }
            exp_annotations:
              summary: A release of shop has not finished after an hour.
              check: mesh history shop

  - interval: 1m
    input_series:
      - { series: 'mesh_job_last_succeeded{module="shop", name="report"}', values: 1 1 0x60 }
      - { series: 'mesh_job_last_succeeded{module="shop", name="manual"}', values: 0x60 }
      - { series: 'mesh_job_next_run_timestamp_seconds{module="shop", name="report"}', values: 600x60 }
    alert_rule_test:
      - { eval_time: 1m, alertname: MeshJobFailed, exp_alerts: [] }
      - eval_time: 2m
        alertname: MeshJobFailed
        exp_alerts:
          - exp_labels: { severity: warning, module: shop, name: report }
            exp_annotations:
              summary: The last run of the scheduled job shop/report did not succeed.
              check: mesh job logs shop/report
      - { eval_time: 20m, alertname: MeshJobOverdue, exp_alerts: [] }
      - eval_time: 21m
        alertname: MeshJobOverdue
        exp_alerts:
          - exp_labels: { severity: warning, module: shop, name: report }
            exp_annotations:
              summary: The scheduled job shop/report has not started.
              check: mesh status shop

  - interval: 1m
    input_series:
      - { series: 'mesh_ingress_requests_total{module="shop", code="200"}', values: 0+60x60 }
      - { series: 'mesh_ingress_requests_total{module="shop", code="502"}', values: 0+60x60 }
      - { series: 'mesh_ingress_requests_total{module="blog", code="404"}', values: 0+600x60 }
      - { series: 'mesh_ingress_requests_total{module="blog", code="500"}', values: 0+6x60 }
    alert_rule_test:
      - { eval_time: 9m, alertname: MeshRouteErrors, exp_alerts: [] }
      - eval_time: 15m
        alertname: MeshRouteErrors
        exp_alerts:
          - exp_labels: { severity: warning, module: shop }
            exp_annotations:
              summary: 50% of the requests to shop end in a server error.
              check: mesh logs shop

  - interval: 1m
    input_series:
      - { series: 'mesh_certificate_renewal_timestamp_seconds{name="shop.example.org", source="acme"}', values: 0x400 }
    alert_rule_test:
      - { eval_time: 6h, alertname: MeshCertificateNotRenewed, exp_alerts: [] }
      - eval_time: 6h1m
        alertname: MeshCertificateNotRenewed
        exp_alerts:
          - exp_labels: { severity: warning, name: shop.example.org, source: acme }
            exp_annotations:
              summary: The renewal of the certificate shop.example.org is overdue.
              check: mesh cert ls

  - interval: 1m
    input_series:
      - { series: 'mesh_certificate_order_failed{name="shop.example.org"}', values: 1x70 }
      - { series: 'mesh_certificate_order_failed{name="blog.example.org"}', values: 1x10 0x60 }
    alert_rule_test:
      - { eval_time: 59m, alertname: MeshCertificateOrderFailing, exp_alerts: [] }
      - eval_time: 60m
        alertname: MeshCertificateOrderFailing
        exp_alerts:
          - exp_labels: { severity: warning, name: shop.example.org }
            exp_annotations:
              summary: The ACME order for shop.example.org keeps failing.
              check: mesh cert ls

  - interval: 1m
    input_series:
      - { series: 'mesh_certificate_expiry_timestamp_seconds{name="wildcard", source="supplied"}', values: 600x60 }
      - { series: 'mesh_certificate_expiry_timestamp_seconds{name="broker", source="server"}', values: 1300000x60 }
      - { series: 'mesh_certificate_expiry_timestamp_seconds{name="short-lived", source="acme"}', values: 500000x60 }
      - { series: 'mesh_certificate_renewal_timestamp_seconds{name="short-lived", source="acme"}', values: 300000x60 }
    alert_rule_test:
      - { eval_time: 10m, alertname: MeshCertificateExpiring, exp_alerts: [] }
      - eval_time: 9m
        alertname: MeshCertificateExpiring
        exp_alerts:
          - exp_labels: { severity: warning, name: wildcard, source: supplied }
            exp_annotations:
              summary: The certificate wildcard expires in less than 14 days.
              check: mesh doctor
      - { eval_time: 9m, alertname: MeshCertificateExpired, exp_alerts: [] }
      - eval_time: 10m
        alertname: MeshCertificateExpired
        exp_alerts:
          - exp_labels: { severity: critical, name: wildcard, source: supplied }
            exp_annotations:
              summary: The certificate wildcard has expired.
              check: mesh doctor
