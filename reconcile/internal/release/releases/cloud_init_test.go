package releases_test

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestDeployWarnsIfCloudInitResultIsUnknown(t *testing.T) {
	l := newLab(t)
	for i, c := range []struct {
		noHealth, oldBuild, noAgent, noUserData bool
		cause                                   string
	}{
		{},
		{noHealth: true, noUserData: true},
		{noHealth: true, cause: "the VM's health check is disabled"},
		{oldBuild: true, cause: "an earlier release built the VM"},
		{noAgent: true, cause: "the guest did not start Mesh's agent"},
	} {
		l.editReport = func(r *schema.Report) {
			if c.noAgent {
				r.Inventory = map[string]json.RawMessage{vm.InventoryNoAgent: json.RawMessage(`["legacy/vm"]`)}
			}
		}
		l.report("n1", schema.Report{Seen: l.seen["n1"], Applied: l.seen["n1"]})
		l.Hold(reconciletest.Result(reconciletest.Manifest("legacy", strconv.Itoa(i), func(m *schema.Manifest) {
			machine := schema.Resource{ID: "vm", Emulate: true, Root: "reset", StopTimeout: i + 1, Health: &schema.Health{Disable: c.noHealth}}
			if !c.noUserData {
				machine.Files = []schema.ContainerFile{{Target: vm.UserData, Data: []byte("#!/bin/sh")}}
			}
			container := vm.Container("legacy", machine, schema.DiskImage{})
			if c.oldBuild {
				container.Command = []string{`{"cpus":1}`}
			}
			container.Image = m.Resources[0].Image
			m.Resources = []schema.Resource{container}
		})))
		if i == 0 {
			l.assign("legacy", "n1")
		}
		check := func(source string, warnings any, want bool) {
			if got := strings.Contains(fmt.Sprint(warnings), "legacy/vm on n1 is unknown, because "+c.cause); got != want {
				t.Errorf("%+v: warnings of the %s = %v, want one about cloud-init: %t", c, source, warnings, want)
			}
		}
		check("plan", reconciletest.Do(l.Mesh, api.ReleasePreview, api.ReleaseIn{Module: "legacy"}).Warnings, c.cause != "" && !c.noAgent)
		check("release", l.finish(l.deploy("legacy"), api.ReleaseSucceeded).Warnings, c.cause != "")
		watch := api.DeliveryWatchIn{Generations: map[string]int64{"n1": l.seen["n1"]}}
		check("push", reconciletest.Do(l.Mesh, api.DeliveryWatch, watch).Nodes[0].Warnings, c.noAgent)
	}
}
