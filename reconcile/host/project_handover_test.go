package host_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/projectdir"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

func TestLongRollbackPassesNestedMountsThatWereNeverMergedOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		outer := schema.Mount{Source: projectdir.Path("m", "./storage"), Target: "/storage"}
		inner := schema.Mount{Source: projectdir.Path("m", "./storage/public"), Target: "/storage/public"}
		release := func(version string, mounts ...schema.Mount) []schema.Resource {
			app := n.appContainer("m/app", "idle", version)
			app.Mounts = mounts
			web := n.appContainer("m/web", "idle")
			web.Mounts = []schema.Mount{inner}
			return []schema.Resource{app, web}
		}
		check(t, os.MkdirAll(n.localPath(outer.Source), 0o755))
		check(t, os.MkdirAll(n.localPath(inner.Source), 0o755))
		n.mustApply(release("1", outer, inner)...)
		dir, name := filepath.Split(n.localPath(inner.Source))
		check(t, os.Remove(dir+"."+name+".linked")) // the host of 0.6 did not merge them
		n.mustApply(release("2", outer)...)
		n.execApp("m/app", "write", "/storage/public/a=outer")
		n.execApp("m/web", "write", "/storage/public/a=inner")

		n.applyExpecting(host.OutcomeRolledBack, "each mount has its own a", release("3", outer, inner)...)
		n.mustApply(release("1", outer, inner)...)
		assertEqual(t, "mounted file", n.execApp("m/app", "cat", "/storage/public/a"), "inner")
		assertEqual(t, "covered file", n.readFile(outer.Source+"/public/a"), "outer")
	})
}
