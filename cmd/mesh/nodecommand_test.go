package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestLongNodePruneRemovesOldImages(t *testing.T) {
	c := newHostFixture(t)
	images := []string{c.image, c.pushAppImage("two"), c.pushAppImage("three")}
	withImage := func(image string) func(*schema.Manifest) {
		return func(m *schema.Manifest) { m.Resources[0].Image = image }
	}
	for i, image := range images {
		c.deployApp(string(rune('1'+i)), "exec sleep 1000", withImage(image))
	}
	imagesPresent := func() (present []bool) {
		for _, image := range images {
			_, has := c.engine.HasImage(t.Context(), "127.0.0.1:5055/"+strings.TrimPrefix(image, schema.RegistryName+"/"))
			present = append(present, has)
		}
		return present
	}
	if got := imagesPresent(); !got[0] || !got[1] || !got[2] {
		t.Fatalf("images present before pruning = %v, want all", got)
	}
	_, digest, _ := strings.Cut(images[0], "@")
	c.run("node", "prune", "n2").wantExit(exitDone).wantStdout("removed 127.0.0.1:5055/", digest, "1 image and 0 versions of archives removed, about ")
	if got := imagesPresent(); got[0] || !got[1] || !got[2] {
		t.Errorf("images present after pruning = %v, want only the current and previous ones", got)
	}
	c.run("node", "prune", "n2").wantExit(exitDone).wantStdout("nothing to remove on n2")
	c.run("node", "prune", "n9").wantExit(exitFailed).wantStderr("node n9 not found")

	// The host prunes automatically some time after applying a declaration.
	c.reconfigureHost(func(config *host.Config) { config.PruneSeconds = 1 })
	c.deployApp("4", "exec sleep 1000", withImage(images[2]), func(m *schema.Manifest) { m.Resources[0].Env = map[string]string{"V": "4"} })
	reconciletest.Until(t, "the old image is pruned automatically", func() bool { return !imagesPresent()[1] })
	if got := imagesPresent(); !got[2] {
		t.Errorf("images present = %v, want the current one", got)
	}
}

func TestLongNodeCollectRedactsSecrets(t *testing.T) {
	c := newHostFixture(t)
	const canary = "canary-of-an-environment"
	c.deployApp("1", "cat /etc/mesh/app/key "+c.machine.root+"/etc/mesh/app/key; echo; echo said; exec sleep 1000", func(m *schema.Manifest) {
		m.OwnSecrets = map[string]schema.OwnSecret{"key": {Path: "/etc/mesh/app/key"}}
		m.Resources[1].Env = map[string]string{"WORD": canary}
	})
	c.run("exec", "app", "--", "/app", "copy", "0", "canary-of-a-command").wantExit(exitDone)
	secret := strings.TrimSpace(c.machine.readFile("etc/mesh/app/key"))
	if len(secret) < 16 || !strings.Contains(c.machine.readFile("state/logs/app.daemon.log"), secret) {
		t.Fatal("precondition failed: the service did not log its secret")
	}
	config := c.machine.readFile("state/config.json")
	_, password, _ := strings.Cut(config, "node.n2:")
	password, _, _ = strings.Cut(password, "@")

	file := filepath.Join(t.TempDir(), "n2.tar.gz")
	c.run("node", "collect", "n2", "-o", file).wantExit(exitDone).wantStdout(file)
	files := readTarGz(t, file)
	for name, text := range files {
		for kind, found := range map[string]string{"secret": secret, "password": password, "environment": canary, "command": "canary-of-a-command"} {
			if found == "" || strings.Contains(text, found) {
				t.Errorf("%s leaks the %s %q", name, kind, found)
			}
		}
	}
	for name, word := range map[string]string{
		"host.json": `"node": "n2"`, "report.json": "app/web", "declaration.json": "/etc/mesh/app/key", "commands.json": "tunnel.exec",
		"logs/app.daemon.log": "said", "logs/app.web.log": "started", "engine.txt": "mesh.n2.app.web", "machine.txt": "MemAvailable",
	} {
		if !strings.Contains(files["n2/"+name], word) {
			t.Errorf("%s does not contain %q:\n%.2000s", name, word, files["n2/"+name])
		}
	}
	c.run("node", "collect", "n2").wantExit(exitUsage).wantStderr("-o FILE")
}

func readTarGz(t *testing.T, file string) map[string]string {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	plain, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for r := tar.NewReader(plain); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		files[header.Name] = string(text)
	}
}
