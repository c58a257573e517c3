package preflight

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// checkOtherInstallations checks for files and containers of another installation that would conflict with this one.
func (t Target) checkOtherInstallations(ctx context.Context) []Check {
	l := t.Layout
	var found []Check
	config, err := host.LoadConfig(host.NewLayout(l.NodeRoot()).ConfigFile())
	switch {
	case err == nil && (config.Mesh != t.Mesh || config.Node != t.Node):
		found = append(found, Check{
			Level: Fail, Message: fmt.Sprintf("%s already contains node %s of mesh %s", l.Dir, config.Node, config.Mesh),
			Fix: fmt.Sprintf("resume it with --mesh %s --node %s, or choose another --dir", config.Mesh, config.Node),
		})
	case !files.Exists(l.KeyFile("ca.pem")) && (files.Exists(l.Path("postgres", "data")) || files.Exists(l.Path("registry", "blobs"))):
		found = append(found, Check{
			Level: Fail, Message: l.Dir + " contains the data of a mesh whose keys are missing",
			Fix: "remove it with: mesh-genesis uninstall --yes --dir " + l.Dir,
		})
	}
	if check, conflict := t.checkConflictingFiles(); conflict && len(found) == 0 {
		found = append(found, check)
	}
	found = append(found, t.checkConflictingContainers(ctx)...)
	if other, err := host.LoadConfig(host.NewLayout("").ConfigFile()); err == nil {
		found = append(found, Check{
			Level: Warn, Message: fmt.Sprintf("this machine is already node %s of mesh %s", other.Node, other.Mesh),
			Fix: "ignore this, or remove that node with: mesh-host stop --services; rm -r /var/lib/mesh/host",
		})
	}
	if len(found) == 0 {
		return []Check{okCheck("none")}
	}
	return found
}

// checkConflictingFiles returns a failed check and true if installing would overwrite unrelated files, for
// example because the target directory is a Mesh source checkout. Files of an existing Mesh installation are
// not conflicts.
func (t Target) checkConflictingFiles() (Check, bool) {
	l := t.Layout
	found := slices.DeleteFunc(slices.Concat(layout.DisposablePaths, layout.DataPaths), func(name string) bool { return !files.Exists(l.Path(name)) })
	if others, _ := os.ReadDir(l.Path("genesis")); len(others) > 0 {
		found = append(found, "genesis")
	}
	if len(found) == 0 || files.Exists(l.JournalFile()) {
		return Check{}, false
	}
	return Check{
		Level:   Fail,
		Message: fmt.Sprintf("%s already contains %s, which install would overwrite and uninstall would remove", l.Dir, strings.Join(found, ", ")),
		Fix:     "choose another --dir",
	}, true
}

// checkConflictingContainers looks for containers that another mesh created under the same node name.
// Container names include the node name, so they could collide with this installation's containers.
func (t Target) checkConflictingContainers(ctx context.Context) []Check {
	if t.Engine == "" {
		return nil
	}
	e, err := engine.Open(t.Engine)
	if err != nil {
		return nil // checkEngine reports an unreachable container engine
	}
	defer e.Close()
	all, err := e.List(ctx, map[string]string{engine.LabelNode: t.Node})
	if err != nil {
		return nil
	}
	fingerprint := ""
	if key, err := keys.ReadSigningKey(t.Layout.KeyFile("signing-declaration.pem")); err == nil {
		public, _ := key.Public().(ed25519.PublicKey)
		fingerprint = pki.KeyFingerprint(public)
	}
	if label, _ := t.Layout.Host().MeshLabel(); label != "" { // the host reports a damaged record
		fingerprint = label
	}
	var names []string
	for _, c := range all {
		if c.Labels[engine.LabelKey] != fingerprint || fingerprint == "" {
			names = append(names, c.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []Check{{
		Level: Fail, Message: fmt.Sprintf("another mesh has a node named %s with containers on this machine: %s", t.Node, strings.Join(names, ", ")),
		Fix: "choose another --node or, if that mesh no longer exists, run: docker rm -f " + strings.Join(names, " "),
	}}
}
