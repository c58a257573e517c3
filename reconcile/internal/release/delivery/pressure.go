package delivery

import (
	"fmt"
	"time"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// pressureFindings names the node's full disks, and the modules that use up its disks or memory.
func (f nodeStatus) pressureFindings() (findings []api.Finding) {
	status, _ := pressure.FromInventory(f.report.Inventory)
	for _, disk := range status.Disks {
		findings = append(findings, diskFinding(f.Name, disk))
	}
	for _, kill := range status.Kills {
		if f.PushedModules[kill.Module] != "" {
			findings = append(findings, memoryFinding(f.Name, kill))
		}
	}
	return findings
}

func diskFinding(node string, disk pressure.Disk) api.Finding {
	finding := api.Finding{
		Check: "node.disk", Event: "disk.low", Severity: extension.SeverityWarning, Message: "node " + node + ": " + disk.String(),
		Fix: "mesh node prune " + node + " and mesh registry retain --grace 0; then delete files with mesh exec, or enlarge the disk",
	}
	if disk.Level == pressure.Full || len(disk.Suspended) > 0 {
		finding.Severity = extension.SeverityError
	}
	if disk.InodePercent > disk.Percent() {
		finding.Fix = "delete small files; du --inodes -x / | sort -n on " + node + " lists the directories by their number of files"
	}
	if len(disk.Suspended) > 0 {
		finding.Fix = fmt.Sprintf("delete files with mesh exec %[1]s -- rm FILE, or enlarge the disk; %[1]s then resumes, as it does with mesh restart %[1]s",
			disk.Suspended[0])
	}
	if len(disk.Largest) > 0 && disk.Largest[0].Module == pressure.RestorePoints {
		finding.Fix = "mesh backup erase MODULE deletes the restore points that mesh backup ls MODULE lists; or " + finding.Fix
	}
	return finding
}

func memoryFinding(node string, kill pressure.Kill) api.Finding {
	message := fmt.Sprintf("node %s killed a process of %s for lack of memory at %s", node, kill.Module, kill.Time.UTC().Format(time.RFC3339))
	module := kill.Module
	if kill.Limit > 0 {
		message += "; its limit is " + units.BytesSize(float64(kill.Limit))
	} else if kill.Largest.Module != "" {
		message, module = message+"; the largest module was "+kill.Largest.String(), kill.Largest.Module
	}
	return api.Finding{
		Check: "node.memory", Severity: extension.SeverityWarning, Message: message,
		Fix: "check " + module + " for a leak with mesh top, and set or adjust its memory limit; or add memory",
	}
}
