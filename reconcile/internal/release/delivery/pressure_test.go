package delivery

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/pressure"
)

func TestPressureFindingsNameTheOffenders(t *testing.T) {
	var node nodeStatus
	node.Name, node.PushedModules = "n1", map[string]string{"shop": "sha256:1"}
	hog := pressure.Consumer{Module: "hog", Bytes: 1 << 30}
	status, _ := json.Marshal(pressure.Status{
		Disks: []pressure.Disk{{Path: "/srv", Level: pressure.Full, Used: 99, Free: 1, Largest: []pressure.Consumer{hog}, Suspended: []string{"hog"}}},
		Kills: []pressure.Kill{{Module: "shop", Largest: hog}, {Module: "removed"}},
	})
	node.report.Inventory = map[string]json.RawMessage{pressure.InventoryKey: status}
	findings := node.pressureFindings()
	if len(findings) != 2 {
		t.Fatalf("findings = %+v, want 2", findings)
	}
	for i, want := range []string{"no space left: the disk of /srv is 99% full", "killed a process of shop"} {
		if f := findings[i]; !strings.Contains(f.Message, want) || !strings.Contains(f.Message, "hog (1GiB)") || !strings.Contains(f.Fix, "hog") {
			t.Errorf("finding = %+v, want %q and the module hog", f, want)
		}
	}
}

func TestDiskFindingNamesTheCommandForRestorePointsIfTheyAreLargest(t *testing.T) {
	for largest, want := range map[string]bool{pressure.RestorePoints: true, "hog": false} {
		disk := pressure.Disk{Level: pressure.Full, Largest: []pressure.Consumer{{Module: largest}}, Suspended: []string{"hog"}}
		fix := diskFinding("n1", disk).Fix
		if got := strings.HasPrefix(fix, "mesh backup erase"); got != want {
			t.Errorf("fix for %s = %q, want mesh backup erase first: %t", largest, fix, want)
		}
	}
}
