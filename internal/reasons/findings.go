package reasons

// Findings lists the checks of `mesh doctor` that operators should alert on. It is a selection, not every check.
var Findings = Group{
	"Findings of mesh doctor to alert on",
	"`mesh doctor -o json`: `findings[].check`, with a specific remedy in `fix`. These are warnings unless they are marked as errors. " +
		"There are further checks.",
	[]Reason{
		{"delivery.outcome", "error: a push failed", "mesh why MODULE NODE"},
		{"delivery.failing", "error: a resource is unhealthy", "mesh node show NODE"},
		{"delivery.silent", "a node has not reported for 90 seconds; hosts send a heartbeat every 15",
			"check that mesh-host is running on the node and can reach the broker"},
		{"node.cloned", "error: two machines share one identity", "mesh node invite NODE --rejoin"},
		{"broker.connection", "error: the controller cannot use the broker", "check the broker's log"},
		{"catalogue.silent", "error: the catalogue is not polling repositories", "mesh logs catalogue"},
		{"builds.no-builder", "builds are queued and no builder is connected", "mesh why builder, or add a builder"},
		{"backup.old", "the mesh's last backup is over eight days old; a mesh without any backup gets no warning", "mesh backup -o FILE"},
		{"backup.failed", "a module's last backup failed; the message has the cause", "mesh backup run MODULE"},
		{"backup.missed", "a backup has not started ten minutes after its time, or has been running for six hours", "mesh backup status"},
		{"backup.uncovered", "a volume or database of a module's last backup still exists, but the deployed version leaves it out", "mesh history MODULE"},
		{"backup.key", "the recovery key was replaced, and the target still needs the old one", "choose an empty target"},
		{"backup.paused", "the mesh was restored; the schedule waits, so that backups of empty modules do not displace good ones",
			"restore the data that was lost, then mesh backup schedule CRON"},
		{"certificate.acme", "an ACME order failed; an error without a valid ACME certificate", "mesh cert ls"},
		{"certificate.ends", "a certificate was not renewed; an error once it has expired", "renew or replace it as the finding describes"},
		{"jobs.failed", "a scheduled job did not succeed", "mesh job logs MODULE/JOB"},
		{"jobs.overdue", "a scheduled job did not start", "mesh status MODULE"},
		{"ingress.outdated", "an ingress has not confirmed the current routes and certificates", "mesh node show NODE"},
		{"exposure.git", "the built-in git server needs no token or TLS",
			"set git-auth=true on the catalogue, which restarts it; repositories keep their http:// URLs, and are fetched with TLS"},
		{"exposure.metrics", "the controller, catalogue, builder or ingress serves /metrics without a token",
			"set metrics-auth=true on that module, which restarts it"},
		{"exposure.postgres", "the module postgres accepts connections without TLS",
			"run the finding's commands, which set tls=required and restart the consumers but not the server"},
		{"exposure.broker", "the module broker publishes its management port on all interfaces",
			"set its management-address, which restarts it"},
	},
}
