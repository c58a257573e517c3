package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// noise returns the bytes that the test app prints for "noise SIZE".
func noise(size int64) io.Reader { return io.LimitReader(rand.NewChaCha8([32]byte{}), size) }

func checksum(parts ...io.Reader) string {
	hash := sha256.New()
	io.Copy(hash, io.MultiReader(parts...))
	return fmt.Sprintf("%x", hash.Sum(nil))
}

// backgroundCommand is a CLI command whose input stays open until the test ends.
type backgroundCommand struct {
	t         testing.TB
	stdout    testenv.Buffer
	interrupt context.CancelFunc
	done      chan result
}

// start runs a command in the background, and returns once its output contains ready.
func (o *operator) start(t testing.TB, ready string, args ...string) *backgroundCommand {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	stdin, keepOpen := io.Pipe()
	t.Cleanup(func() { keepOpen.Close() })
	b := &backgroundCommand{t: t, interrupt: cancel, done: make(chan result, 1)}
	var stderr testenv.Buffer
	go func() {
		code := run(ctx, args, stdin, &b.stdout, &stderr, o.getenv)
		b.done <- result{t: t, command: "mesh " + strings.Join(args, " "), code: code, stdout: b.stdout.String(), stderr: stderr.String()}
	}()
	isReady := func() bool { return strings.Contains(b.stdout.String()+stderr.String(), ready) }
	testenv.Eventually(t, testenv.Timeout, "the command prints "+ready, func() bool { return isReady() || len(b.done) > 0 }, stderr.String)
	if !isReady() {
		t.Fatalf("mesh %v exited early: %s", args, stderr.String())
	}
	return b
}

func (b *backgroundCommand) wait() result {
	b.t.Helper()
	testenv.Eventually(b.t, testenv.Timeout, "the command exits", func() bool { return len(b.done) > 0 })
	return <-b.done
}

// as returns an operator with the same context file that reports failures to t, a subtest.
func (o *operator) as(t testing.TB) *operator {
	return &operator{t: t, file: o.file, context: o.context}
}

// with returns an operator whose context file is a changed copy.
func (o *operator) with(change func(*apiclient.ContextFile)) *operator {
	other := &operator{t: o.t, file: o.file, context: filepath.Join(o.t.TempDir(), "context.json")}
	change(&other.file)
	other.saveContext(other.file)
	return other
}

// addOperator adds an operator with the flags of "mesh operator add".
func (o *operator) addOperator(name string, flags ...string) *operator {
	o.t.Helper()
	added := &operator{t: o.t, context: filepath.Join(o.t.TempDir(), "context.json")}
	o.run(append([]string{"operator", "add", name, "--out", added.context}, flags...)...).wantExit(exitDone)
	return added
}

// process returns the command that runs the CLI as its own process.
func (o *operator) process(args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(o.t.Context(), 10*testenv.Timeout)
	o.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "mesh", args...) // testscript puts the test binary on the PATH under this name
	cmd.Env = append(os.Environ(), "MESH_CONTEXT="+o.context)
	return cmd
}

// startController runs a second controller of the mesh as a process, and returns an operator who uses it.
func (c *hostFixture) startController(t testing.TB) (*operator, *exec.Cmd) {
	t.Helper()
	dir := t.TempDir()
	write := func(name string, data []byte, err error) string {
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), data, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	writeJSON := func(name string, value any) string {
		data, err := json.Marshal(value)
		return write(name, data, err)
	}
	writeKey := func(name string, key any) string {
		der, err := x509.MarshalPKCS8PrivateKey(key)
		return write(name, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err)
	}
	config, address := c.Config, testenv.FreeAddress(t)
	cmd := exec.Command(testenv.Program(t, "../mesh-controller"), "serve", "--log-level", "warn", "--config", writeJSON("config", reconcile.File{
		Mesh: config.Mesh, Listen: []string{address}, Address: "127.0.0.1", BrokerAddress: config.BrokerAddress, UpstreamInterval: "0",
		Database:    writeJSON("database", schema.Credential{URL: config.Database}),
		Broker:      writeJSON("broker", schema.Credential{URL: config.Broker.URL, Fingerprint: config.Broker.Fingerprints[0]}),
		BrokerAdmin: writeJSON("admin", config.Admin.Credential()),
		Certificate: write("certificate", config.Certificate, nil), Key: write("key", config.Key, nil),
		DeclarationKey: writeKey("declaration", config.DeclarationKey), RegistryKey: writeKey("registry", config.RegistryKey),
	}), "--roles", "scheduler") // so that this process, when it is killed, holds no lease that commands need
	cmd.Stderr = t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	o := c.as(t).with(func(file *apiclient.ContextFile) { file.URL = "https://" + address })
	client := apiclient.New(o.file)
	defer client.Close()
	testenv.Eventually(t, testenv.Timeout, "the second controller is ready", func() bool {
		_, err := api.NodeList.Do(t.Context(), client, api.None{})
		return err == nil
	})
	return o, cmd
}

// serveSecondController runs a second controller in this process, which tells hosts to connect to advertised.
func (c *hostFixture) serveSecondController(t testing.TB, advertised string) *operator {
	t.Helper()
	config := c.Config
	config.Address, config.Roles = advertised, []string{extension.RoleScheduler}
	controller, err := reconcile.New(t.Context(), config, slog.New(slog.DiscardHandler))
	if err == nil {
		t.Cleanup(controller.Close)
		err = controller.Start(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { controller.Host.Stop(context.Background()) })
	return newOperator(t, controller.Handler()).with(func(file *apiclient.ContextFile) { file.Token = c.file.Token })
}

func (c *hostFixture) hostPID() int { return host.Running(host.NewLayout(c.machine.root)) }

// isProcessRunning reports whether a process on this machine, in any container, is "/app" with the arguments.
func isProcessRunning(args ...string) bool {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range files {
		if line, _ := os.ReadFile(file); bytes.Equal(line, []byte("/app\x00"+strings.Join(args, "\x00")+"\x00")) {
			return true
		}
	}
	return false
}
