# Alert rules for a mesh. The annotation "check" names the first thing to look at.
groups:
  - name: mesh-control-plane
    rules:
      - alert: MeshControllerDown
        expr: up{job="mesh-fleet"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Prometheus cannot scrape the controller at {{ $labels.instance }}, so other Mesh alerts cannot fire.
          check: Look at the error on the Targets page of Prometheus, and run mesh doctor.
      - alert: MeshCollectorFailing
        expr: mesh_collector_success == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The controller cannot read its {{ $labels.collector }} metrics.
          check: mesh logs controller
      - alert: MeshTargetDown
        expr: up{job=~"mesh-ingress|mesh-application"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Prometheus cannot scrape {{ $labels.job }} at {{ $labels.instance }}.
          check: Look at the error on the Targets page of Prometheus.
      - alert: MeshNoBuilder
        expr: mesh_builds_unfinished > 0 and mesh_builders_connected == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Builds are waiting, and no builder is connected.
          check: mesh builder ls

  - name: mesh-nodes
    rules:
      - alert: MeshNodeDown
        expr: mesh_node_up == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Node {{ $labels.node }} has stopped reporting.
          check: mesh node show {{ $labels.node }}
      - alert: MeshNodeFailing
        expr: max without (state) (mesh_node_state{state=~"failed|refused|cloned"})
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.node }} cannot apply its declaration, or is cloned.
          check: mesh node show {{ $labels.node }}
      - alert: MeshNodeCPUHigh
        expr: mesh_node_cpu_used_cores / mesh_node_cpu_capacity_cores > 0.9
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.node }} uses {{ $value | humanizePercentage }} of its CPU.
          check: mesh top containers --node {{ $labels.node }}
      - alert: MeshNodeMemoryHigh
        expr: mesh_node_memory_used_bytes / mesh_node_memory_capacity_bytes > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.node }} uses {{ $value | humanizePercentage }} of its memory.
          check: mesh top containers --node {{ $labels.node }} --sort memory
      - alert: MeshNodeDiskHigh
        expr: mesh_node_disk_used_bytes / mesh_node_disk_capacity_bytes > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.node }} uses {{ $value | humanizePercentage }} of its disk.
          check: mesh node prune {{ $labels.node }}

  - name: mesh-modules
    rules:
      - alert: MeshModuleDown
        expr: mesh_module_replicas_ready == 0 and mesh_module_replicas_wanted > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Module {{ $labels.module }} has no ready replica.
          check: mesh status {{ $labels.module }}
      - alert: MeshModuleDegraded
        expr: 0 < mesh_module_replicas_ready < mesh_module_replicas_wanted
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Module {{ $labels.module }} has fewer ready replicas than it should.
          check: mesh status {{ $labels.module }}
      - alert: MeshWorkloadRestarting
        expr: increase(mesh_workload_restarts_total[15m]) > 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.module }}/{{ $labels.resource }} keeps restarting on {{ $labels.node }}."
          check: mesh logs {{ $labels.module }} --node {{ $labels.node }}
      - alert: MeshWorkloadMemoryHigh
        expr: mesh_workload_memory_used_bytes / mesh_workload_memory_limit_bytes > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.module }}/{{ $labels.resource }} on {{ $labels.node }} uses {{ $value | humanizePercentage }} of its memory limit."
          check: mesh top containers {{ $labels.module }}
      - alert: MeshReleaseFailed
        expr: mesh_release_last_succeeded == 0 and time() - mesh_release_last_finished_timestamp_seconds < 3600
        labels: { severity: warning }
        annotations:
          summary: The last release of {{ $labels.module }} failed or was cancelled.
          check: mesh history {{ $labels.module }}
      - alert: MeshReleaseStuck
        expr: mesh_release_unfinished_age_seconds > 3600
        labels: { severity: warning }
        annotations:
          summary: A release of {{ $labels.module }} has not finished after an hour.
          check: mesh history {{ $labels.module }}
      - alert: MeshJobFailed
        expr: mesh_job_last_succeeded == 0 and mesh_job_next_run_timestamp_seconds
        labels: { severity: warning }
        annotations:
          summary: The last run of the scheduled job {{ $labels.module }}/{{ $labels.name }} did not succeed.
          check: mesh job logs {{ $labels.module }}/{{ $labels.name }}
      - alert: MeshJobOverdue
        expr: time() - mesh_job_next_run_timestamp_seconds > 600
        labels: { severity: warning }
        annotations:
          summary: The scheduled job {{ $labels.module }}/{{ $labels.name }} has not started.
          check: mesh status {{ $labels.module }}

  - name: mesh-routes
    rules:
      - alert: MeshRouteErrors
        expr: |
          sum by (module) (rate(mesh_ingress_requests_total{code=~"5..", module!=""}[5m]))
          / sum by (module) (rate(mesh_ingress_requests_total[5m])) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.module }} end in a server error."
          check: mesh logs {{ $labels.module }}
      - alert: MeshCertificateNotRenewed
        expr: time() - mesh_certificate_renewal_timestamp_seconds > 6 * 3600
        labels: { severity: warning }
        annotations:
          summary: The renewal of the certificate {{ $labels.name }} is overdue.
          check: mesh cert ls
      - alert: MeshCertificateOrderFailing
        expr: mesh_certificate_order_failed == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The ACME order for {{ $labels.name }} keeps failing.
          check: mesh cert ls
      - alert: MeshCertificateExpiring
        expr: 0 < mesh_certificate_expiry_timestamp_seconds - time() < 14 * 86400 unless mesh_certificate_renewal_timestamp_seconds
        labels: { severity: warning }
        annotations:
          summary: The certificate {{ $labels.name }} expires in less than 14 days.
          check: mesh doctor
      - alert: MeshCertificateExpired
        expr: mesh_certificate_expiry_timestamp_seconds <= time()
        labels: { severity: critical }
        annotations:
          summary: The certificate {{ $labels.name }} has expired.
          check: mesh doctor
