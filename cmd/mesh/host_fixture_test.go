package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// hostFixture is a mesh whose node n2 has a real host and container engine. deployApp gives it the container
// app/web and the service app/daemon.
type hostFixture struct {
	*joinableMesh
	machine *hostMachine
	engine  *engine.Engine
	image   string // image reference of app/web
}

func newHostFixture(t testing.TB, join ...string) *hostFixture {
	t.Helper()
	c := &hostFixture{joinableMesh: newJoinableMesh(t, "127.0.0.1")}
	address := testenv.Engine(t)
	c.machine = c.newHostMachine()
	c.machine.engine = address
	var err error
	if c.engine, err = engine.Open(address); err != nil {
		t.Fatal(err)
	}
	c.image = c.pushAppImage("one")
	t.Cleanup(func() {
		c.machine.run("stop", "--services", "--images").wantExit(0)
		_ = c.engine.Close()
	})
	c.machine.run(append(c.newJoinArgs("n2"), join...)...).wantExit(0)
	return c
}

// pushAppImage publishes the host package's test program as an image. Each value of word produces a different
// image digest.
func (c *hostFixture) pushAppImage(word string) string {
	c.t.Helper()
	program, err := os.ReadFile(testenv.Program(c.t, "../../reconcile/host/testdata/app"))
	if err != nil {
		c.t.Fatal(err)
	}
	var layer bytes.Buffer
	entry := archive.Text("app", string(program))
	entry.Kind = archive.Executable
	if err := archive.Pack(&layer, []archive.Entry{entry, archive.Text("word", word)}); err != nil {
		c.t.Fatal(err)
	}
	file := filepath.Join(c.t.TempDir(), "layer.tar")
	if err := os.WriteFile(file, layer.Bytes(), 0o600); err != nil {
		c.t.Fatal(err)
	}
	client, layout := c.store.Client(c.t), c.t.TempDir()
	_, err = client.BundleImage(c.t.Context(), layout, registry.BundleImage{
		Layer: file, Digest: schema.Digest(layer.Bytes()), Size: int64(layer.Len()), Platform: "linux/amd64", Entrypoint: []string{"/app"},
	})
	if err != nil {
		c.t.Fatal(err)
	}
	repository := registry.ImageRepository("app", "web")
	image, err := client.PushImageLayout(c.t.Context(), repository, layout)
	if err != nil {
		c.t.Fatal(err)
	}
	return schema.RegistryName + "/" + repository + "@" + image.Digest
}

// deployApp deploys a version of module app to n2. Its service runs the shell script.
func (c *hostFixture) deployApp(version, script string, change ...func(*schema.Manifest)) {
	c.t.Helper()
	c.Hold(builtResult("app", version, func(m *schema.Manifest) {
		m.Resources = []schema.Resource{
			{ID: "web", Type: schema.TypeContainer, Image: c.image, Command: []string{"serve", "127.0.0.1:0", "/none"}, Networks: []string{"host"}},
			{ID: "daemon", Type: schema.TypeService, Exec: "/bin/sh", Args: []string{"-c", script}},
		}
		for _, each := range change {
			each(m)
		}
	}))
	c.run("assign", "app", "--node", "n2").wantExit(exitDone)
	c.run("push", "--behind", "-y").wantExit(exitDone).wantStdout(": succeeded")
}

// reconfigureHost edits the host's configuration, restarts the host and returns the file's path.
func (c *hostFixture) reconfigureHost(change func(*host.Config)) string {
	c.t.Helper()
	file := filepath.Join(c.machine.root, "state/config.json")
	config, err := host.LoadConfig(file)
	if err == nil {
		change(&config)
		err = host.SaveConfig(file, config)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	c.machine.run("stop").wantExit(0)
	c.machine.run("run", "--detach").wantExit(0)
	return file
}

// runInBackground starts a command. stop interrupts it and returns its result.
func (c *hostFixture) runInBackground(out *testenv.Buffer, args ...string) (stop func() result) {
	ctx, cancel := context.WithCancel(c.t.Context())
	done := make(chan result, 1)
	go func() { done <- c.runWithStdout(ctx, out, args...) }()
	return func() result {
		cancel()
		select {
		case r := <-done:
			return r
		case <-time.After(time.Minute):
			c.t.Fatalf("mesh %v did not exit after the interrupt", args)
			return result{}
		}
	}
}
