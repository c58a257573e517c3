package stream

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/mesh-control/mesh/reconcile/command"
)

// link is an in-memory connection that can go silent: it then drops all data, and does not report that it was closed.
type link struct {
	near, far net.Conn
	silent    atomic.Bool
}

func newLink() *link {
	near, a := net.Pipe()
	b, far := net.Pipe()
	l := &link{near: near, far: far}
	for from, to := range map[net.Conn]net.Conn{a: b, b: a} {
		go func() {
			io.Copy(writerFunc(func(p []byte) (int, error) {
				if !l.silent.Load() {
					to.Write(p)
				}
				return len(p), nil
			}), from)
			if !l.silent.Load() {
				to.Close()
			}
		}()
	}
	return l
}

// fixture is a tunnel with all three parts in one process.
type fixture struct {
	*Session
	clientLink, hostLink *link
	endRelay             context.CancelCauseFunc
	ended                sync.WaitGroup // the relay and the host
}

func newFixture(t *testing.T, target Target) *fixture {
	f := &fixture{clientLink: newLink(), hostLink: newLink()}
	ctx, end := context.WithCancelCause(context.Background())
	f.endRelay = end
	f.ended.Go(func() { Serve(context.Background(), f.hostLink.far, target) })
	f.ended.Go(func() {
		relay, _ := NewRelay(ctx, f.clientLink.far)
		_, cause := relay.Join(f.hostLink.near)
		relay.Close(cause)
	})
	var err error
	if f.Session, err = Open(t.Context(), f.clientLink.near, func(string) {}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		f.Close()
		f.ended.Wait()
	})
	return f
}

func waitForCancel(ctx context.Context, _ Stdio) (int, error) {
	<-ctx.Done()
	return 0, nil // even a claim of success must not reach the client
}

func TestExecFailsAtEveryEndWhenTheTunnelBreaks(t *testing.T) {
	for name, c := range map[string]struct {
		fault  func(*fixture)
		reason string
	}{
		"client's network is silent": {func(f *fixture) { f.clientLink.silent.Store(true) }, command.Interrupted},
		"host's network is silent":   {func(f *fixture) { f.hostLink.silent.Store(true) }, command.Interrupted},
		"client's connection closes": {func(f *fixture) { f.clientLink.far.Close() }, command.Interrupted},
		"host's connection closes":   {func(f *fixture) { f.hostLink.near.Close() }, command.Interrupted},
		"relay refuses":              {func(f *fixture) { f.endRelay(Errorf(command.Refused, "revoked")) }, command.Refused},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, Target{Exec: waitForCancel})
				time.AfterFunc(time.Hour, func() { c.fault(f) })
				started := time.Now()
				_, err := f.Exec(t.Context(), Size{}, nil, io.Discard, io.Discard)
				if got := ReasonOf(err); got != c.reason {
					t.Errorf("reason = %s (%v), want %s", got, err, c.reason)
				}
				f.ended.Wait()
				if after := time.Since(started) - time.Hour; after < 0 || after > relayTimeout {
					t.Errorf("the tunnel ended %s after the fault, want between 0 and %s", after, relayTimeout)
				}
			})
		})
	}
}

func TestStalledReaderStallsTheWriterAndKeepsTheTunnel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const total = 8 * window
		var written atomic.Int64
		f := newFixture(t, Target{Exec: func(_ context.Context, stdio Stdio) (int, error) {
			for ; written.Load() < total; written.Add(1024) {
				if _, err := stdio.Stdout.Write(make([]byte, 1024)); err != nil {
					return 0, err
				}
			}
			return 5, nil
		}})
		received := 0
		code, err := f.Exec(t.Context(), Size{}, nil, writerFunc(func(p []byte) (int, error) {
			if received == 0 {
				time.Sleep(time.Hour)
				if got := written.Load(); got > 2*window {
					t.Errorf("the program wrote %d bytes during the stall, want at most %d", got, 2*window)
				}
			}
			received += len(p)
			return len(p), nil
		}), io.Discard)
		if code != 5 || err != nil || received != total {
			t.Errorf("Exec = %d, %v after %d bytes; want 5, nil after %d", code, err, received, total)
		}
	})
}

func TestExecEndsWithItsContextWhileOutputIsBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, Target{Exec: func(ctx context.Context, stdio Stdio) (int, error) {
			io.WriteString(stdio.Stdout, "unread")
			return waitForCancel(ctx, stdio)
		}})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		reader, stdout := io.Pipe()
		defer reader.Close()
		time.AfterFunc(time.Hour, func() { reader.Close() })
		started := time.Now()
		_, err := f.Exec(ctx, Size{}, nil, stdout, io.Discard)
		if got, want := time.Since(started), time.Minute+blockedWriteTimeout; got != want || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Exec = %v after %s, want a timeout after %s", err, got, want)
		}
	})
}

func TestResizePassesInputThatIsNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, Target{Exec: func(_ context.Context, stdio Stdio) (int, error) { return int((<-stdio.Resized).Rows), nil }})
		time.AfterFunc(time.Hour, func() { f.Resize(t.Context(), Size{Rows: 50}) })
		if code, err := f.Exec(t.Context(), Size{}, bytes.NewReader(make([]byte, 4*window)), io.Discard, io.Discard); code != 50 || err != nil {
			t.Errorf("Exec = %d, %v; want 50, nil", code, err)
		}
	})
}

func TestFailedInputIsNotEndOfInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seen := make(chan error, 1)
		f := newFixture(t, Target{Exec: func(_ context.Context, stdio Stdio) (int, error) {
			_, err := io.ReadAll(stdio.Stdin)
			seen <- err
			return 0, err
		}})
		failure := errors.New("disk failure")
		input := io.MultiReader(bytes.NewReader(make([]byte, 2*window)), iotest.ErrReader(failure))
		if _, err := f.Exec(t.Context(), Size{}, input, io.Discard, io.Discard); !errors.Is(err, failure) {
			t.Errorf("Exec error = %v, want %v", err, failure)
		}
		if err := <-seen; err == nil {
			t.Error("the program read to a clean end of input, want an error")
		}
	})
}

func TestTargetAllowsOneProgramAndNoOtherPort(t *testing.T) {
	program := newFixture(t, Target{Exec: func(context.Context, Stdio) (int, error) { return 0, nil }})
	ports := newFixture(t, Target{Ports: []uint16{80}})
	exec := func(f *fixture) error {
		_, err := f.Exec(t.Context(), Size{}, nil, io.Discard, io.Discard)
		return err
	}
	forward := func(f *fixture, port uint16) error {
		_, local := tcpPair(t)
		return f.Forward(t.Context(), port, local)
	}
	if err := exec(program); err != nil {
		t.Fatal(err)
	}
	for name, err := range map[string]error{
		"second program": exec(program), "port of a program": forward(program, 80), "program of ports": exec(ports), "other port": forward(ports, 22),
	} {
		if ReasonOf(err) != command.Refused {
			t.Errorf("%s: error = %v, want a refusal", name, err)
		}
	}
}

// tcpPair returns both ends of a loopback connection.
func tcpPair(t *testing.T) (dialed, accepted *net.TCPConn) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if dialed, err = net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr)); err == nil {
		accepted, err = listener.AcceptTCP()
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, conn := range []net.Conn{dialed, accepted} {
		conn.SetDeadline(time.Now().Add(2 * time.Minute))
		t.Cleanup(func() { conn.Close() })
	}
	return dialed, accepted
}

func TestForwardHalfClosesAndIsolatesConnections(t *testing.T) {
	remotes := make(chan *net.TCPConn, 1)
	f := newFixture(t, Target{Ports: []uint16{80}, Dial: func(context.Context, uint16) (*net.TCPConn, error) { return <-remotes, nil }})
	connect := func() (client, server *net.TCPConn) {
		client, local := tcpPair(t)
		remote, server := tcpPair(t)
		go f.Forward(t.Context(), 80, local)
		remotes <- remote
		io.WriteString(client, "!")
		if _, err := server.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		return client, server
	}
	// Fill every buffer of one connection, in both directions.
	stalledClient, stalledServer := connect()
	for _, conn := range []net.Conn{stalledClient, stalledServer} {
		conn.SetWriteDeadline(time.Now().Add(300 * time.Millisecond))
		if n, err := conn.Write(make([]byte, 64<<20)); err == nil {
			t.Fatalf("wrote %d bytes that nobody reads, want a stall", n)
		}
	}

	send := func(from, to *net.TCPConn, text string) {
		io.WriteString(from, text)
		from.CloseWrite()
		if got, err := io.ReadAll(to); string(got) != text || err != nil {
			t.Errorf("received %q, %v; want %q", got, err, text)
		}
	}
	client, server := connect()
	send(client, server, "the client closes first")
	send(server, client, "response")
	client, server = connect()
	send(server, client, "the server closes first")
	send(client, server, "request")

	client, server = connect()
	f.clientLink.far.Close()
	for name, conn := range map[string]net.Conn{"client": client, "server": server} {
		if _, err := io.ReadAll(conn); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("after the tunnel broke, the %s read %v, want a reset", name, err)
		}
	}
}

func TestRequestsBeyondTheLimitWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dialing atomic.Int64
		f := newFixture(t, Target{Ports: []uint16{80}, Dial: func(context.Context, uint16) (*net.TCPConn, error) {
			dialing.Add(1)
			time.Sleep(time.Hour)
			return nil, Errorf(command.NotRunning, "stopped")
		}})
		var calls sync.WaitGroup
		for range MaxConnections + 10 {
			calls.Go(func() {
				if _, err := f.call(t.Context(), pathForward, url.Values{"port": {"80"}}, nil, nil); ReasonOf(err) != command.NotRunning {
					t.Errorf("error = %v, want the target's", err)
				}
			})
			synctest.Wait()
		}
		if got := dialing.Load(); got != MaxConnections {
			t.Errorf("%d requests run at once, want %d", got, MaxConnections)
		}
		calls.Wait()
	})
}

func TestResultShortensLongMessage(t *testing.T) {
	var wire bytes.Buffer
	if err := (&frameWriter{to: &wire}).writeResult(0, errors.New(strings.Repeat("\x00", 2*maxPayload))); err != nil {
		t.Fatal(err)
	}
	_, payload, _ := (&frameReader{from: &wire}).read()
	if _, err := decodeResult(payload); err == nil || len(err.Error()) != maxMessage {
		t.Errorf("error = %.40q, want a message of %d bytes", err, maxMessage)
	}
}

// Frames that are accepted must encode to the same bytes, and input never ends cleanly.
func FuzzFrameReader(f *testing.F) {
	for _, seed := range []string{"", "\x01\x00\x02hi\x04\x00\x02{}", "\x01\xff\xff", "\x02\x00\x05hi", "\x04\x00\x0e{\"reason\":\"x\"}"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, wire []byte) {
		var again bytes.Buffer
		reader, writer := frameReader{from: bytes.NewReader(wire)}, frameWriter{to: &again}
		kind, payload, err := reader.read()
		for ; err == nil; kind, payload, err = reader.read() {
			decodeResult(payload)
			writer.write(kind, payload)
		}
		if errors.Is(err, io.EOF) || !bytes.HasPrefix(wire, again.Bytes()) {
			t.Errorf("read %q, then %v; want a prefix of %q and an error other than EOF", &again, err, wire)
		}
	})
}
