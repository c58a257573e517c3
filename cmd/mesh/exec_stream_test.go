package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/creack/pty"
	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// The parts share one mesh and run in order. All but the last leave the mesh working.
func TestSoakExecStreams(t *testing.T) {
	c := newHostFixture(t)
	c.deployApp("1", "exec sleep 1000")
	t.Run("checksums", c.testChecksums)
	t.Run("stalled reader", c.testStalledReader)
	t.Run("terminal", c.testTerminal)
	t.Run("timeout", c.testDefaultTimeout)
	t.Run("permissions", c.testPermissions)
	t.Run("revocation", c.testRevocation)
	t.Run("fallback", c.testFallback)
	t.Run("client dies", c.testClientDies)
	t.Run("controller stops", c.testControllerStops)
	t.Run("host dies", c.testHostDies)
	t.Run("host refuses", c.testHostRefuses)
}

func (c *hostFixture) testChecksums(t *testing.T) {
	size := testenv.Scale[int64](32<<20, 1<<30)
	var stdout, stderr bytes.Buffer
	code := run(t.Context(), []string{"exec", "app", "--", "/app", "checksum"}, noise(size), &stdout, &stderr, c.getenv)
	if want := checksum(noise(size)); code != 0 || !strings.Contains(stdout.String(), want) {
		t.Errorf("upload: exit code %d, output %q %q; want 0 and the checksum %s", code, &stdout, &stderr, want)
	}
	hash := sha256.New()
	c.as(t).runWithStdout(t.Context(), hash, "exec", "app", "--", "/app", "noise", fmt.Sprint(size)).wantExit(exitDone)
	if got, want := fmt.Sprintf("%x", hash.Sum(nil)), checksum(strings.NewReader(fmt.Sprintf("started [noise %d]\n", size)), noise(size)); got != want {
		t.Errorf("download: checksum = %s, want %s", got, want)
	}

	reconciletest.Until(t, "both streams have an end event", func() bool { return len(c.readEvents("stream.closed")) == 2 })
	var total struct{ to, from int64 }
	for _, text := range c.readEvents("stream.closed") {
		var event struct {
			By                         string
			Seconds                    float64
			BytesToNode, BytesFromNode int64
		}
		if err := json.Unmarshal([]byte(text), &event); err != nil || event.By != "anna" || event.Seconds <= 0 {
			t.Errorf("event = %s, %v; want the operator and a duration", text, err)
		}
		total.to, total.from = total.to+event.BytesToNode, total.from+event.BytesFromNode
	}
	if min(total.to, total.from) < size || max(total.to, total.from) > size+size/10 {
		t.Errorf("the events count %+v bytes, want a little over %d each way", total, size)
	}
	c.as(t).run("audit", "ls").wantExit(exitDone).wantStdout("tunnels/exec", "module/app")
}

func (c *hostFixture) testStalledReader(t *testing.T) {
	output, stdout := io.Pipe()
	defer output.Close()
	done := make(chan result, 1)
	go func() {
		defer stdout.Close()
		done <- c.as(t).runWithStdout(t.Context(), stdout, "exec", "app", "--", "/app", "flood", "/printed")
	}()
	var printed int64
	reconciletest.Until(t, "the program blocks", func() bool {
		_, text, _ := strings.Cut(c.as(t).run("exec", "app", "--", "/app", "cat", "/printed").stdout, "\n")
		printed, _ = strconv.ParseInt(text, 10, 64)
		return printed > 0
	})
	const limit = 32 << 20
	if got, _ := io.Copy(io.Discard, output); printed > limit || got < printed {
		t.Errorf("the program printed %d bytes and %d arrived; want at most %d, and all of them", printed, got, limit)
	}
	(<-done).wantExit(exitDone)
}

func (c *hostFixture) testTerminal(t *testing.T) {
	keyboard, terminal, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer keyboard.Close()
	defer terminal.Close()
	var screen testenv.Buffer
	go io.Copy(&screen, keyboard)
	await := func(text string) {
		t.Helper()
		testenv.Eventually(t, testenv.Timeout, "the terminal shows "+text, func() bool { return strings.Contains(screen.String(), text) }, screen.String)
	}
	settings := func() unix.Termios {
		current, err := unix.IoctlGetTermios(int(terminal.Fd()), unix.TCGETS)
		if err != nil {
			t.Fatal(err)
		}
		return *current
	}
	before := settings()
	relay := testenv.StartRelay(t, "127.0.0.1:0", strings.TrimPrefix(c.file.URL, "https://"))
	o := c.as(t).with(func(file *apiclient.ContextFile) { file.URL = "https://" + relay.Address })
	// session starts a shell-like program in the terminal, calls end and checks the outcome.
	session := func(term string, wantCode int, end func(pid int)) {
		t.Helper()
		pty.Setsize(keyboard, &pty.Winsize{Rows: 30, Cols: 100})
		cmd := o.process("exec", "-it", "app", "--", "/app", "terminal", term)
		cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = append(cmd.Env, "TERM="+term), terminal, terminal, terminal
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		await(term + " has 30x100")
		end(cmd.Process.Pid)
		cmd.Wait()
		if got := cmd.ProcessState.ExitCode(); got != wantCode || settings() != before {
			t.Errorf("%s: exit code %d, settings %+v; want %d and %+v\n%s", term, got, settings(), wantCode, before, screen.String())
		}
		reconciletest.Until(t, "the program has ended", func() bool { return !isProcessRunning("terminal", term) })
	}
	session("vt220", 9, func(int) {
		pty.Setsize(keyboard, &pty.Winsize{Rows: 50, Cols: 132})
		await("vt220 has 50x132")
		io.WriteString(keyboard, "hello\r")
		await(`typed "hello\n"`)
		io.WriteString(keyboard, "\x03")
	})
	session("terminated", exitInterrupted, func(pid int) { syscall.Kill(pid, syscall.SIGTERM) })
	session("hung-up", exitInterrupted, func(pid int) { syscall.Kill(pid, syscall.SIGHUP) })
	session("broken", exitUnreachable, func(int) { relay.Cut() })

	c.as(t).run("exec", "-it", "app", "--", "/app", "terminal").wantExit(exitUsage).wantStderr("-t requires that standard input is a terminal")
}

// testDefaultTimeout shortens the default, as if the session had outlasted it.
func (c *hostFixture) testDefaultTimeout(t *testing.T) {
	stdin, input := io.Pipe()
	defer input.Close()
	var output testenv.Buffer
	a := &cli.App{Stdin: stdin, Stdout: &output, Stderr: &output, Getenv: c.getenv}
	cmd, _, _ := rootCommand(a).Find([]string{"exec"})
	cmd.SetContext(t.Context())
	client := apiclient.New(c.file)
	defer client.Close()
	opening, expire := context.WithCancel(t.Context())
	defer expire()
	done := make(chan error, 1)
	go func() {
		done <- workload.Exec(opening, a, cmd, client, workload.ExecFlags{}, []string{"app", "/app", "copy", "0"})
	}()
	reconciletest.Until(t, "the program has started", func() bool { return strings.Contains(output.String(), "started") })
	expire()
	go func() {
		io.WriteString(input, "late input")
		input.Close()
	}()
	reconciletest.Until(t, "the command exits", func() bool { return len(done) > 0 })
	if err := <-done; err != nil || !strings.Contains(output.String(), "late input") {
		t.Errorf("error = %v, output = %q; want the input that came after the timeout", err, output.String())
	}
}

func (c *hostFixture) testPermissions(t *testing.T) {
	admin := c.as(t)
	admin.run("role", "put", "shell", "mesh:resources:exec").wantExit(exitDone)
	shell := admin.addOperator("sam", "--role", "shell", "--on", "module/app")
	shell.run("exec", "app", "--", "/app", "copy", "0").wantExit(exitDone)
	shell.run("port-forward", "app", "0:80").wantExit(exitFailed).wantStderr("sam lacks permission mesh:resources:forward")
	for _, o := range []*operator{admin.addOperator("vera", "--role", "viewer"), admin.addOperator("otto", "--role", "admin", "--on", "module/other")} {
		o.run("exec", "app", "--", "/app", "copy", "0").wantExit(exitFailed).wantStderr("lacks permission mesh:resources:exec on module/app")
		o.run("port-forward", "app", "0:80").wantExit(exitFailed).wantStderr("lacks permission mesh:resources:forward on module/app")
	}
	admin.with(func(file *apiclient.ContextFile) { file.Token = "unknown" }).run("exec", "app", "--", "/app").wantExit(exitFailed).wantStderr("unknown or expired token")
	if audit := admin.run("audit", "ls"); !audit.hasLine("vera", "tunnels/exec", "FORBIDDEN") {
		t.Errorf("the audit log lacks vera's denied call:\n%s", audit.stdout)
	}
	admin.run("call", "tunnels/exec", `{"module": "app", "command": ["/app"]}`).wantExit(exitUsage).wantStderr("requires the header Upgrade")
}

// startUpload starts a program that would create a file at the end of its input. The returned function checks that the
// program was killed before that.
func (c *hostFixture) startUpload(t *testing.T, o *operator) (upload *backgroundCommand, wantKilled func()) {
	file := "/" + rand.Text()
	return o.start(t, "started", "exec", "app", "--", "/app", "checksum", file), func() { c.wantKilled(t, file) }
}

func (c *hostFixture) wantKilled(t *testing.T, file string) {
	t.Helper()
	reconciletest.Until(t, "the program has ended", func() bool { return !isProcessRunning("checksum", file) })
	c.as(t).run("exec", "app", "--", "/app", "test", file).wantExit(1).wantStdout("started")
}

func (c *hostFixture) testRevocation(t *testing.T) {
	admin := c.as(t)
	for name, revoke := range map[string][]string{
		"removed":  {"operator", "rm", "removed", "-y"},
		"replaced": {"operator", "token", "replaced", "--out", t.TempDir() + "/new.json"},
		"demoted":  {"operator", "revoke", "demoted", "admin"},
	} {
		upload, wantKilled := c.startUpload(t, admin.addOperator(name, "--role", "admin"))
		admin.run(revoke...).wantExit(exitDone)
		upload.wait().wantExit(exitFailed).wantStderr("access was revoked")
		wantKilled()
	}
}

func (c *hostFixture) testFallback(t *testing.T) {
	wantBounded := func(o *operator) result {
		t.Helper()
		o.runWithInput(t.Context(), strings.Repeat("x", command.MaxInput+1), nil, "exec", "app", "--", "/app", "checksum").wantExit(exitUsage)
		return o.runWithInput(t.Context(), "given", nil, "exec", "app", "--", "/app", "copy", "42").wantExit(42).wantStdout("given")
	}
	wantNoTerminal := func(o *operator, wantCode int, words ...string) {
		t.Helper()
		keyboard, terminal, err := pty.Open()
		if err != nil {
			t.Fatal(err)
		}
		defer keyboard.Close()
		defer terminal.Close()
		var stderr bytes.Buffer
		code := run(t.Context(), []string{"exec", "-it", "app", "--", "/app", "terminal"}, terminal, io.Discard, &stderr, o.getenv)
		result{t: t, command: "mesh exec -it", code: code, stderr: stderr.String()}.wantExit(wantCode).wantStderr(words...)
	}

	finished := decodeOutput[api.Command](c.as(t).run("exec", "app", "-o", "json", "--", "/app", "copy", "3").wantExit(3))
	if finished.Kind != command.Exec.Name || !strings.Contains(string(finished.Result), `"exitCode": 3`) {
		t.Errorf("-o json printed %+v, want a resource.exec command with its result", finished)
	}

	// The node cannot use the address that this controller advertises.
	hidden := c.serveSecondController(t, testenv.FreeAddress(t))
	wantBounded(hidden).wantStderr("n2 cannot connect to the controller", "limited input and output")
	wantNoTerminal(hidden, exitUnreachable, "n2 cannot connect to the controller", "API port")
}

func (c *hostFixture) testClientDies(t *testing.T) {
	file := "/" + rand.Text()
	cmd := c.as(t).process("exec", "app", "--", "/app", "checksum", file)
	if _, err := cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	reconciletest.Until(t, "the program runs", func() bool { return isProcessRunning("checksum", file) })
	cmd.Process.Kill()
	cmd.Wait()
	c.wantKilled(t, file)

	upload, wantKilled := c.startUpload(t, c.operator)
	upload.interrupt()
	upload.wait().wantExit(exitInterrupted)
	wantKilled()
}

// testControllerStops also shows that the host finds the controller that holds the client's connection.
func (c *hostFixture) testControllerStops(t *testing.T) {
	for signal, message := range map[syscall.Signal]string{syscall.SIGTERM: "the controller is shutting down", syscall.SIGKILL: "the stream broke"} {
		o, controller := c.startController(t)
		upload, wantKilled := c.startUpload(t, o)
		controller.Process.Signal(signal)
		upload.wait().wantExit(exitUnreachable).wantStderr(message)
		wantKilled()
	}
	reconciletest.Until(t, "an event records the shutdown", func() bool {
		return strings.Contains(strings.Join(c.readEvents("stream.closed"), ""), "shutting down")
	})
}

func (c *hostFixture) testHostDies(t *testing.T) {
	upload, _ := c.startUpload(t, c.operator)
	syscall.Kill(c.hostPID(), syscall.SIGKILL)
	upload.wait().wantExit(exitUnreachable).wantStderr("the node disconnected")

	// A new stream waits for the host.
	reconciletest.Until(t, "a command times out while it waits", func() bool {
		got := c.as(t).run("exec", "app", "--timeout", "1s", "--", "/app", "exit", "0")
		return got.code == exitTimeout && strings.Contains(got.stderr, "its host is not connected")
	})
	waiting := c.start(t, "waiting for n2: its host is not connected", "exec", "app", "--", "/app", "exit", "4")
	c.machine.run("run", "--detach").wantExit(0)
	waiting.wait().wantExit(4)
}

func (c *hostFixture) testHostRefuses(t *testing.T) {
	upload, wantKilled := c.startUpload(t, c.operator)
	file := c.reconfigureHost(func(config *host.Config) { config.Refuse = []string{"tunnel.port-forward"} })
	upload.wait().wantExit(exitUnreachable)
	wantKilled()
	c.as(t).run("port-forward", "app", "0:80").wantExit(exitFailed).wantStderr("n2 refuses tunnel.port-forward", file)

	c.reconfigureHost(func(config *host.Config) { config.Refuse = []string{"tunnel.exec"} })
	c.as(t).run("exec", "app", "--", "/app", "copy", "0").wantExit(exitFailed).wantStderr("n2 refuses tunnel.exec", file)
}
