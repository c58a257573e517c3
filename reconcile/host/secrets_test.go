package host_test

import (
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

func TestSecretsReachEnvAndFilesAndNothingElseOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		n.useImage(jsonObject{"User": "web"})
		c := n.appContainer("m/c", "require", "/run/secrets/key", "good")
		c.ReadOnly = true
		c.Env = map[string]string{"V": "${secret.key} $${literal} ${provision.db.url}"}
		c.Files = []schema.ContainerFile{
			{Target: "/run/secrets/key", Content: new("${secret.key}")},
			{Target: "/etc/plain", Data: []byte("${secret.key}\xff")},
			{Target: "/etc/others", Content: new("${provision.db.password}"), Owner: "1001"},
		}
		c.Secrets = map[string]schema.Sealed{
			"secret.key":   *n.sealSecret("m", "secret.key", "good-canary-${1}"),
			"provision.db": *n.sealSecret("m", "credential.db", `{"host":"db","port":1,"user":"u","password":"canary/db","database":"d"}`),
		}
		n.mustApply(c)
		assertEqual(t, "env", n.execApp("m/c", "env", "V"), "good-canary-${1} ${literal} db://u:canary%2Fdb@db:1/d")
		assertEqual(t, "files", n.execApp("m/c", "cat", "/etc/plain", "/etc/others"), "${secret.key}\xffopen /etc/others: permission denied\n")

		c.Secrets["secret.key"] = *n.sealSecret("m", "secret.key", "good-canary-2")
		n.mustApply(c)
		c.Secrets["secret.key"] = *n.sealSecret("m", "secret.key", "broken-canary")
		n.applyExpecting(host.OutcomeRolledBack, "bad configuration: [redacted]", expectExit(c))
		assertEqual(t, "the file after the rollback", n.execApp("m/c", "cat", "/run/secrets/key"), "good-canary-2")
		if report := encodeJSON(t, n.host.Observe(t.Context())); bytes.Contains(report, []byte("canary")) {
			t.Errorf("the report contains a secret: %s", report)
		}
		assertEqual(t, "state files with a secret", filesContaining(t, n.layout.State, "canary"), nil)
		assertEqual(t, "files with the failed version's secret", filesContaining(t, n.root, "broken-canary"), nil)

		c.Secrets["secret.key"] = *n.sealSecret("other", "secret.key", "good")
		n.applyExpecting(host.OutcomeFailed, `sealed for module "other"`, c)
		n.mustApply()
		assertEqual(t, "files with a secret after unassignment", filesContaining(t, n.root, "canary"), nil)
	})
}

func filesContaining(t *testing.T, dir, text string) (names []string) {
	check(t, filepath.WalkDir(dir, func(name string, _ fs.DirEntry, err error) error {
		if data, _ := os.ReadFile(name); bytes.Contains(data, []byte(text)) {
			names = append(names, name)
		}
		return err
	}))
	return names
}

func TestSecretFileIsReadableOnlyByTheUsersThatMountItOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		n.useImage(jsonObject{"User": "web"})
		secret := schema.Resource{ID: "m/secret.s", Type: schema.TypeFile, Path: "/etc/mesh/m/s", Mode: "0400", Sealed: n.sealSecret("m", "s", "value 1")}
		a := n.appContainer("m/a", "require", "/run/secrets/s", "value")
		a.Mounts, a.After = []schema.Mount{{Source: "/etc/mesh/m", Target: "/run/secrets", ReadOnly: true}}, []string{secret.ID}
		b := a
		b.ID, b.User = "m/b", "1001"
		readers := func() (uids []uint32) {
			dir, err := os.Open(n.localPath("/etc/mesh/m")) // pass the directory by descriptor, because other users cannot traverse the test's temporary directory
			check(t, err)
			defer dir.Close()
			for _, uid := range []uint32{1000, 1001, 1002} {
				cat := exec.Command("cat", "/proc/self/fd/3/s")
				cat.ExtraFiles, cat.SysProcAttr = []*os.File{dir}, &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid}}
				if cat.Run() == nil {
					uids = append(uids, uid)
				}
			}
			return uids
		}
		n.mustApply(secret, a, b)
		started := n.inspectContainer("m/b").Started
		secret.Sealed = n.sealSecret("m", "s", "value 2")
		n.mustApply(secret, a, b)
		assertEqual(t, "rotated value", n.execApp("m/b", "cat", "/run/secrets/s"), "value 2")
		assertEqual(t, "start time", n.inspectContainer("m/b").Started, started)
		assertEqual(t, "readers", readers(), []uint32{1000, 1001})
		assertEqual(t, "drift", n.resourceStatus(secret.ID).Drift, "")
		n.mustApply(secret, b)
		assertEqual(t, "readers after one left", readers(), []uint32{1001})
	})
}
