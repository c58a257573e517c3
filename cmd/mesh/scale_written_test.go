package main

import (
	"encoding/json"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestScaleRefusesCopiesThatWouldLackWrittenFiles(t *testing.T) {
	m := newMesh(t)
	section, err := json.Marshal(written.Report{Paths: []written.Path{{Resource: "notes/run", Path: "/app/uploads", Files: 2}}})
	if err != nil {
		t.Fatal(err)
	}
	node := m.Join("n1", shopHostCapabilities...)
	node.Listen(func(d schema.Declaration) {
		node.Report(func(r *schema.Report) {
			reconciletest.Applied(r, d)
			r.Capabilities = shopHostCapabilities
			r.Inventory = map[string]json.RawMessage{written.InventoryKey: section}
		})
	})
	m.Hold(builtResult("notes", "1", nil))
	m.mustRun("deploy notes --no-build -y")
	m.run("scale", "notes", "run=2", "-y").wantExit(exitBlocked).wantStderr("other copies would not see", "mesh volume add notes/run /app/uploads")
	m.mustRun("volume discard notes/run /app/uploads -y")
	m.run("scale", "notes", "run=2").wantStdout("count run: 1 → 2")
}
