package main

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func withKey(shared bool) func(*schema.Manifest) {
	return func(m *schema.Manifest) {
		m.OwnSecrets = map[string]schema.OwnSecret{"data-key": {Shared: shared}}
		m.Resources[0].Env = map[string]string{"KEY": "${secret.data-key}"}
	}
}

func (m *mesh) wantReplicaCount(module string, want int) {
	m.T.Helper()
	if got := len(m.Assignments(module)); got != want {
		m.T.Errorf("replicas of %s = %d, want %d", module, got, want)
	}
}

func TestSecondReplicaNeedsConsentToLackData(t *testing.T) {
	m := newMesh(t)
	for _, node := range []string{"n1", "n2", "n3"} {
		m.startStoringHost(node, nil)
	}
	m.Hold(builtResult("notes", "1", withVolume("data")), builtResult("vault", "1", withKey(false)), builtResult("cookies", "1", withKey(true)),
		builtResult("agent", "1", withVolume("data")),
		builtResult("cache", "1", func(m *schema.Manifest) {
			m.Resources[0].Mounts = []schema.Mount{{Volume: "data", Target: "/data", Disposable: true}}
		}))
	for module, lacks := range map[string]string{"notes": "volume data", "vault": "generated secret data-key"} {
		m.run("deploy", module, "--no-build", "--exclude", "n2", "--exclude", "n3", "-y").wantExit(exitDone)
		m.run("deploy", module, "--no-build", "--exclude", "n1", "-y").wantExit(exitFailed).wantStderr(lacks, "--relocate-stateful")
		m.run("deploy", module, "--no-build", "--exclude", "n3", "-y").wantExit(exitDone)
		m.run("scale", module, "2", "-y").wantExit(exitFailed).wantStderr("a new replica would start without its data on n1", lacks, "--relocate-stateful")
		m.run("place", module, "--replicas", "2").wantExit(exitFailed).wantStderr(lacks)
		m.wantReplicaCount(module, 1)
	}
	m.run("node", "drain", "n1", "-y").wantExit(exitPartly).wantStdout("generated secret data-key")
	m.run("node", "uncordon", "n1").wantExit(exitDone)
	for _, module := range []string{"notes", "vault"} {
		m.run("scale", module, "2", "--relocate-stateful", "-y").wantExit(exitDone)
		m.wantReplicaCount(module, 2)
	}
	for module, replicas := range map[string]string{"cookies": "1", "cache": "1", "agent": "2"} {
		m.run("deploy", module, "--no-build", "--replicas", replicas, "-y").wantExit(exitDone)
		m.run("scale", module, "3", "-y").wantExit(exitDone)
	}
}

func TestAssigningARoutedModuleElsewhereNeedsConsent(t *testing.T) {
	m := newMesh(t)
	for _, node := range []string{"n1", "n2"} {
		m.startStoringHost(node, nil)
	}
	m.Hold(builtResult("agent", "1", withVolume("data")), builtResult("notes", "1", withVolume("data")))
	for _, module := range []string{"agent", "notes"} {
		m.run("assign", module, "--node", "n1").wantExit(exitDone)
		m.run("deploy", module, "--no-build", "-y").wantExit(exitDone)
	}
	m.Hold(builtResult("notes", "2", func(manifest *schema.Manifest) {
		withVolume("data")(manifest)
		manifest.Resources[0].Routes = []schema.Route{{Host: "notes.test", Port: 8080}}
	}))
	m.run("assign", "agent", "--node", "n2").wantExit(exitDone) // its clients name a node
	m.run("assign", "notes", "--node", "n2").wantExit(exitFailed).wantStderr("volume data", "--relocate-stateful")
	added := strings.Replace(m.run("export").stdout, `"assignments": [`, `"assignments": [{"module": "notes", "node": "n2"},`, 1)
	m.runWithInput(t.Context(), added, nil, "apply", "-f", "-", "-y").wantExit(exitFailed).wantStderr("volume data", "--relocate-stateful")
	m.run("unassign", "notes", "--node", "n1", "-y").wantExit(exitDone)
	m.run("assign", "notes", "--node", "n2").wantExit(exitFailed).wantStderr("volume data")
	m.run("assign", "notes", "--node", "n2", "--relocate-stateful").wantExit(exitDone)
}

func TestLongSharingAGeneratedSecretKeepsItsValue(t *testing.T) {
	c := newHostFixture(t)
	deploy := func(version string, shared bool) string {
		c.Hold(builtResult("vault", version, func(m *schema.Manifest) {
			m.Resources = []schema.Resource{{ID: "web", Type: schema.TypeContainer, Image: c.image, Command: []string{"idle", version}, Networks: []string{"none"}}}
			withKey(shared)(m)
		}))
		c.run("assign", "vault", "--node", "n2").wantExit(exitDone)
		c.run("deploy", "vault", "--no-build", "-y").wantExit(exitDone)
		return c.run("exec", "vault", "--", "/app", "env", "KEY").wantExit(exitDone).stdout
	}
	want := deploy("1", false)
	if got := deploy("2", true); got != want || len(want) < 32 {
		t.Fatalf("key after sharing it = %q, want %q", got, want)
	}
	testenv.Eventually(t, testenv.Timeout, "the controller has the value", func() bool {
		var stored bool
		return c.Pool.QueryRow(t.Context(), `SELECT EXISTS (SELECT FROM mesh.shared_secrets)`).Scan(&stored) == nil && stored
	})
	if _, err := c.Pool.Exec(t.Context(), `WITH own AS (DELETE FROM mesh.secrets WHERE module = 'vault') DELETE FROM mesh.shared_secret_copies`); err != nil {
		t.Fatal(err) // like a new node, it now depends on the controller's value
	}
	if got := deploy("3", true); got != want {
		t.Errorf("key from the controller = %q, want %q", got, want)
	}
}
