//go:build linux

package agent

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/internal/protocol/vm"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fixture is a running Link. The test plays QEMU and the guest.
type fixture struct {
	Agent
	t         *testing.T
	socket    string
	qemu      net.Listener
	connected chan context.Context
}

func listen(t testing.TB) net.Listener {
	listener, err := net.Listen("unix", "@mesh-test-"+rand.Text())
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	return listener
}

func newFixture(t *testing.T) *fixture {
	clients, dir := listen(t), t.TempDir()
	f := &fixture{
		Agent: Agent{Root: dir, Home: dir, Env: []string{"PATH=" + os.Getenv("PATH"), "COLOUR=red"}},
		t:     t, socket: clients.Addr().String(), qemu: listen(t), connected: make(chan context.Context, 1),
	}
	link := &Link{Port: f.qemu.Addr().String(), Connected: func(ctx context.Context) { f.connected <- ctx }}
	go link.Run(t.Context(), clients)
	return f
}

// boot waits for the supervisor to connect, and runs guest on the port. The returned context ends with the session.
func (f *fixture) boot(guest func(context.Context, net.Conn)) context.Context {
	port, err := f.qemu.Accept()
	must(f.t, err)
	go guest(f.t.Context(), patientConn{port})
	return <-f.connected
}

// patientConn ignores the greeting's timeout, which a loaded machine could exceed.
type patientConn struct{ net.Conn }

func (patientConn) SetDeadline(time.Time) error { return nil }

// call returns the exit code, both outputs and the error as one text.
func (f *fixture) call(request vm.Request, input string) string {
	var stdout, stderr bytes.Buffer
	code, err := Call(f.t.Context(), f.socket, request, strings.NewReader(input), &stdout, &stderr)
	return fmt.Sprintf("%d|%s|%s|%v", code, &stdout, &stderr, err)
}

func (f *fixture) want(request vm.Request, input, want string) {
	f.t.Helper()
	if got := f.call(request, input); !strings.Contains(got, want) {
		f.t.Errorf("result of %+v = %.200q, want %.200q", request, got, want)
	}
}

func shell(script string) vm.Request { return vm.Request{Command: []string{"sh", "-c", script}} }

func TestCommands(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(shell("true"), "", vm.ErrNoAgent.Error())
	f.boot(f.serveSession)
	large := strings.Repeat("x", 3<<20)
	f.want(shell("cat"), large, "0|"+large+"||<nil>")
	f.want(shell("echo $COLOUR; echo bad >&2; exit 7"), large, "7|red\n|bad\n|<nil>")
	f.want(shell("kill -9 $$"), "", "137|||<nil>")
	f.want(vm.Request{Command: []string{"no-such-program"}}, "", "127||")
	f.want(vm.Request{Command: []string{"pwd"}, Dir: "/usr"}, "", "0|/usr\n|")
	f.want(vm.Request{Command: []string{"pwd"}, Dir: "/missing"}, "", "find the working directory")
	f.want(vm.Request{Command: []string{"sleep", "1000"}, Seconds: 1}, "", "timed out after 1s")
	f.want(shell("(while echo; do sleep 0.1; done) >&2 & echo started"), "", "0|started\n|") // ends although its output is still open

	request, output := shell("stty size; echo $TERM"), &bytes.Buffer{}
	request.Terminal = "vt100"
	session, err := open(t.Context(), f.socket, request)
	must(t, err)
	defer session.Close()
	if _, err := session.Exec(t.Context(), stream.Size{Rows: 30, Columns: 90}, nil, output, output); output.String() != "30 90\r\nvt100\r\n" {
		t.Errorf("output in a terminal = %q, %v; want its size and name", output, err)
	}
}

func TestCommandIsKilledWhenItsClientLeaves(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.boot(f.serveSession)
	f.want(shell("mkfifo alive"), "", "0|||<nil>")
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	go Call(ctx, f.socket, shell("sleep 1000 >alive & wait"), nil, io.Discard, io.Discard)
	alive, err := os.Open(filepath.Join(f.Home, "alive"))
	must(t, err)
	defer alive.Close()
	leave()
	must(t, alive.SetReadDeadline(time.Now().Add(time.Minute)))
	if _, err := alive.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("read from the command's child = %v, want EOF", err)
	}
}

func TestOutputIsCompleteAfterItsDeadline(t *testing.T) {
	from, process, err := os.Pipe()
	must(t, err)
	defer closeFiles([]*os.File{from, process})
	io.WriteString(process, "unread")
	must(t, from.SetReadDeadline(time.Now().Add(-time.Second)))
	var got bytes.Buffer
	if copyOutput(&got, from); got.String() != "unread" {
		t.Errorf("output = %q, want unread", &got)
	}
}

func TestCopyInBothDirections(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.boot(f.serveSession)
	f.want(shell("mkdir a; echo text >a/file; ln -s $PWD absolute"), "", "0|||<nil>")
	var archive bytes.Buffer
	_, err := Call(t.Context(), f.socket, vm.Request{Copy: &vm.Copy{Path: f.Home + "/absolute/a"}}, nil, &archive, io.Discard)
	must(t, err)
	upload := vm.Request{Copy: &vm.Copy{Path: f.Home + "/absolute/b/c", Upload: true}}
	f.want(upload, archive.String(), `"files":1,"bytes":5`)
	f.want(upload, archive.String(), "already has file")
	f.want(shell("cat b/c/file"), "", "0|text\n|")
	database, err := os.Create(f.Home + "/b/c/file")
	must(t, err)
	defer database.Close()
	io.WriteString(database, "SQLite format 3\x00"+strings.Repeat("\x00", 4080))
	upload.Copy.Overwrite = true
	f.want(upload, archive.String(), "first stop that process")
	f.want(vm.Request{Copy: &vm.Copy{Path: "/"}}, "", "the kernel's files")
	f.want(vm.Request{Copy: &vm.Copy{Path: "/missing"}}, "", "the guest has no /missing")
}

func TestCloudInitResult(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.boot(f.serveSession)
	write := func(name, text string) {
		must(t, errors.Join(os.MkdirAll(filepath.Dir(f.Root+name), 0o700), os.WriteFile(f.Root+name, []byte(text), 0o600)))
	}
	write(unfinishedFile, "")
	write(outputFile, "an earlier boot\nCloud-init v. 22.4.2 running 'init-local' at\n+--[ED25519 256]--+\nno such package\nCloud-init v. 22.4.2 finished\n")
	for _, c := range []struct{ errors, report string }{{`"runcmd failed"`, "runcmd failed\nno such package\n"}, {}} {
		write(resultFile, `{"v1": {"errors": [`+c.errors+`]}}`)
		failed, report, err := AwaitCloudInit(t.Context(), f.socket)
		must(t, err)
		if _, err := os.Stat(f.Root + unfinishedFile); failed != (c.errors != "") || report != c.report || failed != (err == nil) {
			t.Errorf("with the errors [%s]: failed = %v, report = %q, marker: %v; want %q", c.errors, failed, report, err, c.report)
		}
	}
	write(repeatedFile, "")
	write(resultFile, `{"v1": {"errors": ["runcmd failed"]}}`)
	if failed, report, err := AwaitCloudInit(t.Context(), f.socket); failed || report == "" {
		t.Errorf("in a rollback: failed = %v, report = %q, %v; want only a warning", failed, report, err)
	}
}

func flood(to io.Writer) error {
	for block := bytes.Repeat([]byte{0xff}, 32<<10); ; {
		if _, err := to.Write(block); err != nil {
			return err
		}
	}
}

// faultyGuest passes each connection whose request contains the word to reply, and serves the others correctly.
func (f *fixture) faultyGuest(word string, reply func(context.Context, stream.Stdio) error) func(context.Context, net.Conn) {
	return func(ctx context.Context, port net.Conn) {
		conn, err := greet(port)
		if err != nil {
			return
		}
		stream.Serve(ctx, conn, stream.Target{Repeatable: true, Exec: func(ctx context.Context, stdio stream.Stdio) (int, error) {
			input := bufio.NewReader(stdio.Stdin)
			line, _ := input.ReadString('\n')
			if stdio.Stdin = input; strings.Contains(line, word) {
				return 0, reply(ctx, stdio)
			}
			stdio.Stdin = io.MultiReader(strings.NewReader(line), input)
			return f.serveConnection(ctx, stdio)
		}})
	}
}

func TestEndlessGarbageHarmsOnlyItsCommand(t *testing.T) {
	t.Parallel()
	f, stopped := newFixture(t), make(chan error, 2)
	f.boot(f.faultyGuest("garbage", func(_ context.Context, stdio stream.Stdio) error { stopped <- flood(stdio.Stdout); return nil }))
	stalled, err := net.Dial("unix", f.socket) // never reads its reply
	must(t, err)
	defer stalled.Close()
	must(t, shell("garbage").Send(t.Context(), stalled))
	f.want(shell("garbage"), "", "was lost")
	<-stopped
	f.want(shell("echo fine"), "", "0|fine\n||<nil>")
}

func TestCloudInitReportIsLimited(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.boot(f.faultyGuest("cloudInit", func(ctx context.Context, stdio stream.Stdio) error {
		stdio.Stdin = io.MultiReader(strings.NewReader(`{"command": ["head", "-c", "10000000", "/dev/zero"]}`+"\n"), stdio.Stdin)
		_, err := f.serveConnection(ctx, stdio)
		return err
	}))
	if failed, report, err := AwaitCloudInit(t.Context(), f.socket); !failed || len(report) != MaxReport {
		t.Errorf("failed = %v with %d bytes, %v; want a failure with %d", failed, len(report), err, MaxReport)
	}
}

func TestLinkRecoversFromGarbageOnThePort(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	<-f.boot(func(_ context.Context, port net.Conn) {
		defer port.Close()
		greet(port)
		flood(port)
	}).Done()
	f.boot(func(ctx context.Context, port net.Conn) {
		io.WriteString(port, strings.Repeat("stale", 5000))
		f.serveSession(ctx, port)
	})
	f.want(shell("echo fine"), "", "0|fine\n||<nil>")
}
