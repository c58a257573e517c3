package host_test

import (
	"context"
	"encoding/json"
	"os"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/gpufault"
	"github.com/mesh-control/mesh/reconcile/host/internal/mig/migtest"
)

func TestHostReportsFatalXidsFromTheKernelLog(t *testing.T) {
	machine, n := migtest.New(t), newNode(t)
	check(t, n.host.UseDevicesIn(machine.Root))
	check(t, os.WriteFile(machine.Root+"/dev/kmsg", []byte(`6,1,10,-;pci 0000:3b:00.0: enabled
 SUBSYSTEM=pci
4,2,20,-;NVRM: Xid (PCI:0000:5e:00): 31, pid=7, name=python, MMU Fault
4,3,30,-;NVRM: Xid (PCI:0000:3b:00): 79, GPU has fallen off the bus.
`), 0o600))
	n.stopServe()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.host.Run(ctx) }()
	defer func() { cancel(); <-done }()
	var faults map[string]gpufault.Fault
	eventually(t, "a fault is reported", func() bool {
		return json.Unmarshal(n.host.Report(t.Context()).Inventory[gpufault.InventoryKey], &faults) == nil
	})
	if fault := faults["0000:3b:00.0"]; len(faults) != 1 || fault.Xid != 79 || fault.Sequence != 3 || fault.Boot == "" {
		t.Errorf("faults = %+v, want only Xid 79 from record 3", faults)
	}
}
