package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// TestSetupListsEveryConflictBeforeUploading runs the real scripts in namespaces of its own, in place of an SSH session.
func TestSetupListsEveryConflictBeforeUploading(t *testing.T) {
	const uploaded = "the installer has run"
	const rehearsal = "a rehearsal"
	for name, c := range map[string]struct {
		listeners, flags string
		want             []string
	}{
		"a web server and a public database": {":80 :443 :5432", "", []string{
			"mesh.test listens on 0.0.0.0:80", "0.0.0.0:443", "--behind-proxy", "needs 10.0.0.5:5432", "nothing was changed",
		}},
		"the advice is followed": {":80 :443 127.0.0.1:5432", "--behind-proxy", []string{uploaded}},
		rehearsal:                {"", "", []string{"has a rehearsal; nothing was changed", "--rehearse"}},
		"a foreign address":      {"", "--address 10.0.0.6", []string{"10.0.0.6 is not an address of the server"}},
	} {
		t.Run(name, func(t *testing.T) {
			machine := testenv.StartUnconnectedNeighbour(t)
			if out, err := machine.Command(t.Context(), "ip", "address", "add", "10.0.0.5/32", "dev", "lo").CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			for address := range strings.FieldsSeq(c.listeners) {
				listener, err := machine.Listen(t.Context(), address)
				if err != nil {
					t.Fatal(err)
				}
				defer listener.Close()
			}
			dir := t.TempDir()
			if name == rehearsal {
				if err := os.CopyFS(dir, fstest.MapFS{"srv/mesh/genesis/restore.json": {Data: []byte(`{"rehearsal": true}`)}}); err != nil {
					t.Fatal(err)
				}
			}
			const installer = "echo " + uploaded + "; exit 1"
			sum := strings.TrimPrefix(schema.Digest([]byte(installer)), "sha256:")
			isolate := ` unshare --mount sh -ec 'for dir in /run /var/cache /var/lib; do mount --bind "$1" $dir; done; eval "$0"' "$last" ` + t.TempDir()
			for name, text := range map[string]string{
				"ssh":        "#!/bin/sh\nfor last; do :; done; [ \"$last\" = root@server.test ] || exec " + strings.Join(machine.CommandPrefix(), " ") + isolate,
				"apt-get":    "#!/bin/sh",
				"systemctl":  "#!/bin/sh",
				"install.sh": installer, "mesh_1_amd64.deb": installer, "mesh_1_arm64.deb": installer,
				"SHA256SUMS": sum + "  install.sh\n" + sum + "  mesh_1_amd64.deb\n" + sum + "  mesh_1_arm64.deb\n",
			} {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
					t.Fatal(err)
				}
			}
			t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
			t.Setenv("XDG_CONFIG_HOME", dir)
			var out bytes.Buffer
			args := strings.Fields("setup root@server.test -y --address 10.0.0.5 --release " + dir + " --dir " + dir + "/srv/mesh " + c.flags)
			run(t.Context(), args, strings.NewReader(""), &out, &out, func(string) string { return "" })
			for _, want := range c.want {
				if !strings.Contains(out.String(), want) {
					t.Errorf("the output lacks %q:\n%s", want, &out)
				}
			}
			if c.want[0] != uploaded && strings.Contains(out.String(), "installing") {
				t.Errorf("setup has started to install:\n%s", &out)
			}
		})
	}
}
