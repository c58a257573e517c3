package main

import (
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestHostsOfOneReleaseShowOneVersion(t *testing.T) {
	t.Parallel()
	m := newMesh(t)
	const release = "v0.6.0"
	released, edited := hex40("released"), hex40("edited")
	for commit, subject := range map[string]string{released: ownmodules.CommitSubject(release), edited: "host: log more"} {
		_, err := m.Pool.Exec(t.Context(), `INSERT INTO catalogue.commits (hash, subject, author, committed_at) VALUES ($1, $2, 'mesh', now())`, commit, subject)
		if err != nil {
			t.Fatal(err)
		}
	}
	for node, version := range map[string]string{"packaged": release, "built": released, "edited": edited} {
		m.Join(node).Report(func(r *schema.Report) { r.Agent.Version = version })
		reconciletest.Until(t, node+" has reported", func() bool { return m.Node(node).Host == version })
	}

	list := m.run("node", "ls").wantExit(exitDone)
	for node, want := range map[string]string{"packaged": release, "built": release, "edited": edited[:12]} {
		if !list.hasLine(node, want) {
			t.Errorf("%s does not have the version %s:\n%s", node, want, list.stdout)
		}
	}
	m.run("node", "show", "built").wantExit(exitDone).wantStdout(release)
	if got := decodeOutput[api.NodeShowOut](m.run("node", "show", "built", "-o", "json")).Node; got.Host != released || got.HostRelease != release {
		t.Errorf("host = %q of release %q, want %q of %q", got.Host, got.HostRelease, released, release)
	}
}
