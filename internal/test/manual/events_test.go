package manual

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/golden"
)

const commitFields = " repository commit commitSubject author checkout"

// eventTypes describes each event that the controller publishes. [TestEveryEventIsDocumented] compares the names
// with the code. The forms of the subject and the fields of the data are separated by spaces.
var eventTypes = []struct{ name, subjects, fields, when string }{
	{"audit.sealed", "audit/POSITION", "hash", "The audit log is sealed up to this position."},
	{"batch.created", "batch/ID", "by reason size required", "A batch of commands is submitted for approval."},
	{"batch.approved", "batch/ID", "approvals", "The batch has enough approvals."},
	{"batch.expired", "batch/ID", "approvals", "The batch was not approved in time."},
	{"batch.cancelled", "batch/ID", "approvals", "The batch is cancelled."},
	{"build.published", "module/NAME", "build digest" + commitFields, "A build's manifest is recorded."},
	{"build.failed", "module/NAME", "build reason message next" + commitFields,
		"A build fails. With the reason `invalid`, a commit has an invalid `module.json`, and no build runs."},
	{"build.recovered", "module/NAME", commitFields, "After a failure, the source matches the last good build again, as after a revert."},
	{"check.failing", "check/NAME", "count message next",
		"A check of `mesh doctor` has had new warnings or errors for five minutes, which no other event reports. " +
			"Checks run only while a webhook receives alerts or names this type."},
	{"check.recovered", "check/NAME", "", "The check has no findings any more."},
	{"environment.deleted", "repository/URL", "environment modules", "The data of a removed environment or preview has been deleted."},
	{"job.succeeded", "module/NAME", "job run node trigger state message", "A run of a job exits with code 0."},
	{"job.failed", "module/NAME", "job run node trigger state message",
		"A run fails, times out, is cancelled or has an unknown outcome."},
	{"job.skipped", "module/NAME", "job run node trigger state message", "A scheduled job is due while it is still running."},
	{"backup.succeeded", "module/NAME", "run kind backup by message",
		"A backup, trial, restore or move of a module's data succeeds. The mesh's own backup and its recovery have the name `_mesh`."},
	{"backup.failed", "module/NAME", "run kind backup by message dataInPlace cancelledBy",
		"A backup, restore or move fails or is cancelled, or a trial finds a fault. With `dataInPlace`, it has taken effect, and must not be repeated."},
	{"backup.skipped", "module/NAME", "run kind backup by message", "A trial restore finds no fault, but cannot check the whole backup."},
	{"backup.ahead", "module/NAME", "message",
		"A node reports that the module's data has moved since the backup that the mesh was recovered from."},
	{"backup.superseded", "module/NAME", "node laterUse message",
		"A node returns after the module's data has moved off it. `laterUse` is `possible` if its copy may have writes that the module lacks."},
	{"certificate.issued", "certificate/HOST", "expires", "An ACME order succeeds."},
	{"certificate.failed", "certificate/HOST", "error", "An ACME order fails."},
	{"node.pushed", "node/NAME", "generation hash by", "A push creates a new declaration for the node."},
	{"node.failing", "node/NAME", "cause reason", "The host starts to report a failure, after having none."},
	{"node.recovered", "node/NAME", "", "The host no longer reports a failure."},
	{"disk.low", "node/NAME", "path cause", "A node's disk is 80% full."},
	{"disk.full", "node/NAME", "path cause", "A node's disk has no space left, and the host uses its reserve."},
	{"disk.recovered", "node/NAME", "", "The node's disks have been less than 75% full for an hour."},
	{"resource.repaired", "node/NAME", "resource action cause", "The host restores a stopped, missing, edited or unhealthy resource."},
	{"node.silent", "node/NAME", "", "No heartbeat has arrived for 90 seconds."},
	{"node.heard", "node/NAME", "", "A silent node reports again."},
	{"node.drifted", "node/NAME", "what", "The node keeps differing from its declaration; see `mesh node drift`."},
	{"node.settled", "node/NAME", "", "The drift has ended."},
	{"gpu.withdrawn", "node/NAME", "gpu xid message", "An NVIDIA card logs a fatal error, and can no longer be booked."},
	{"gpu.cleared", "node/NAME", "gpu by", "An operator lets that card be booked again."},
	{"node.cloned", "node/NAME", "", "Several machines report as this node. The data is a list of the machines."},
	{"registry.moved", "registry/NAME", "", "The mesh switches to this registry."},
	{"machine.changed", "machine/NAME", "from to site", "The state of a bare-metal machine changes."},
	{"machine.erasing", "machine/NAME", "disks by profile", "An order to overwrite disks is issued."},
	{"module.failing", "module/NAME", "state reason previous release node message next",
		"A replica keeps crashing, is unhealthy, is unreachable or has no node, or the reason changes. Checked every 15 seconds. " +
			"With `release`, it began during that release, and is published again if it lasts."},
	{"module.recovered", "module/NAME", "state", "No replica of the module has such a problem any more."},
	{"module.stopped", "module/NAME", "", "An operator stops the module."},
	{"module.started", "module/NAME", "", "An operator starts a stopped module."},
	{"replica.moved", "module/NAME", "from to release",
		"The scheduler reassigns a replica that lost its node or a device. With the heal policy, it also starts a release."},
	{"reservation.pending", "reservation/ID", "module reason nodes", "A reservation waits because no node fits."},
	{"reservation.booked", "reservation/ID", "module reason nodes", "Capacity is reserved but not yet in use."},
	{"reservation.bound", "reservation/ID", "module reason nodes",
		"The module is assigned to the reserved nodes. If that happens at once, no `booked` event precedes it."},
	{"reservation.ended", "reservation/ID", "module reason nodes", "The reservation is released or expires."},
	{"resource.exec", "module/NAME", "by node resource program stream",
		"An operator requests `mesh exec`. Arguments are not included, and `stream` only if it is streamed."},
	{"resource.copy", "module/NAME", "by node resource path upload stream backup", "An operator requests `mesh cp`. `backup` is set with `--at`."},
	{"resource.port-forward", "module/NAME", "by node resource ports stream", "An operator requests `mesh port-forward`."},
	{"database.opened", "module/NAME", "by node resource operation stream backup",
		"An operator requests `mesh database shell`, `url`, `export` or `import`. `resource` is the provision. `backup` is set with `--at`."},
	{"ssh.signed", "module/NAME node/NAME", "by principal serial expires", "An SSH certificate is signed."},
	{"resource.ssh", "module/NAME", "stream by node resource principal", "An operator opens a stream to the SSH server of a VM."},
	{"resource.console", "module/NAME", "stream by node resource principal", "An operator opens the console of a VM."},
	{"node.ssh", "node/NAME", "stream by node resource", "An operator opens a stream to an SSH server on a node."},
	{"node.ssh-access", "node/NAME", "by enabled", "SSH access to a node is turned on or off."},
	{"sandbox.ready", "module/NAME", "sandbox template node by message", "A sandbox is handed to the operator who requested it."},
	{"sandbox.deleted", "module/NAME", "sandbox template node by message", "A sandbox is deleted. `by` is empty if it was still warm."},
	{"stream.closed", "module/NAME node/NAME", "by node resource stream kind seconds bytesToNode bytesFromNode cause",
		"The stream of a `mesh exec`, `mesh port-forward`, `mesh ssh` or `mesh console` ends, or fails to open."},
	{"resource.restart", "module/NAME", "by node resource", "An operator requests `mesh restart`."},
	{"release.started", "module/NAME release/ID", "release version kind manifest sameBuild by cancelledBy reason message noUndo" + commitFields, "A release gets its turn."},
	{"release.succeeded", "module/NAME release/ID", "release version kind manifest sameBuild by cancelledBy reason message noUndo result undoneCommit" + commitFields,
		"A release's last step has finished. `result` is `warning` if it missed a replica or fails more requests, or `removed`."},
	{"release.held", "module/NAME", "by reason message next", "A push holds a module back, unless the cause is a failed release or another change in progress. Or an automatic deploy waits for `mesh apply`."},
	{"release.rolled-back", "module/NAME release/ID", "release version kind manifest sameBuild by cancelledBy reason message noUndo" + commitFields,
		"A release failed, and its replicas were restored."},
	{"release.failed", "module/NAME release/ID", "release version kind manifest sameBuild by cancelledBy reason message noUndo result" + commitFields,
		"A release failed, and no replica needed restoring or one could not be restored. `result` is `overruled` if a newer version ended it."},
	{"rollout.started", "rollout/ID", "by", "The controller starts a push in waves."},
	{"rollout.paused", "rollout/ID", "message", "The rollout is paused."},
	{"rollout.resumed", "rollout/ID", "message", "The rollout is resumed."},
	{"rollout.done", "rollout/ID", "message", "The last wave has finished."},
	{"rollout.cancelled", "rollout/ID", "message", "The rollout is cancelled."},
	{"tenant.suspended", "tenant/NAME", "by reason", "An operator suspends the tenant."},
	{"tenant.resumed", "tenant/NAME", "by reason", "An operator resumes the tenant."},
	{"tenant.deleted", "tenant/NAME", "by reason", "An operator deletes the tenant."},
	{"tenant.torn-down", "tenant/NAME", "", "The deleted tenant's resources have been removed."},
	{"usage.recorded", "tenant/NAME", "id from to used",
		"An hour has ended in which the tenant had a reservation; see [Export usage](../guides/scheduling.md#export-usage)."},
	{"volume.remove", "module/NAME", "by node volume", "An operator requests `mesh volume rm`."},
}

func TestEventReference(t *testing.T) {
	page := golden.Header("Type", "Subject", "Published when", "Data")
	for _, event := range eventTypes {
		subjects, fields := codeList(strings.Fields(event.subjects), " or "), codeList(strings.Fields(event.fields), ", ")
		page += golden.Row("`"+event.name+"`", subjects, event.when, fields)
	}
	golden.CheckPage(t, "../../../docs/reference/events.md", page)
}

// codeList formats each item as Markdown code, and joins them.
func codeList(items []string, separator string) string {
	if len(items) == 0 {
		return ""
	}
	return "`" + strings.Join(items, "`"+separator+"`") + "`"
}
