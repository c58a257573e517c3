//go:build linux

package agent

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/internal/protocol/vm"
)

// Agent serves the supervisor's requests in the guest.
type Agent struct {
	Root string   // of the file system with cloud-init's files
	Home string   // the default working directory
	Env  []string // of commands
}

// Run serves the serial port at the path until ctx is done.
func (a Agent) Run(ctx context.Context, path string) error {
	for ; ctx.Err() == nil; backoff.Sleep(ctx, reconnectDelay) {
		port, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		a.serveSession(ctx, serialPort{port})
	}
	return nil
}

type serialPort struct{ *os.File }

func (p serialPort) LocalAddr() net.Addr  { return &net.UnixAddr{Name: p.Name()} }
func (p serialPort) RemoteAddr() net.Addr { return p.LocalAddr() }

func (a Agent) serveSession(ctx context.Context, port net.Conn) {
	defer port.Close()
	if conn, err := greet(port); err == nil {
		stream.Serve(ctx, conn, stream.Target{Exec: a.serveConnection, Repeatable: true})
	}
}

// serveConnection does not wait for the request's handler, so that a process that cannot be killed does not block the next session.
func (a Agent) serveConnection(ctx context.Context, stdio stream.Stdio) (int, error) {
	input := bufio.NewReaderSize(stdio.Stdin, 32<<10)
	line, err := input.ReadBytes('\n')
	if err != nil {
		return 0, err
	}
	var request vm.Request
	if err := json.Unmarshal(line, &request); err != nil {
		return 0, fmt.Errorf("decode the request: %w", err)
	}
	client, server := net.Pipe()
	defer client.Close()
	go stream.Serve(ctx, server, a.newTarget(request))
	go func() {
		_, _ = io.Copy(client, input)
		client.Close()
	}()
	_, err = io.Copy(stdio.Stdout, client)
	return 0, err
}

func (a Agent) newTarget(request vm.Request) stream.Target {
	switch {
	case request.CloudInit:
		return stream.Target{Exec: a.reportCloudInit}
	case request.Copy != nil:
		return stream.Target{Exec: func(_ context.Context, stdio stream.Stdio) (int, error) { return 0, copyFiles(*request.Copy, stdio) }}
	case len(request.Command) > 0:
		return stream.Target{Exec: func(ctx context.Context, stdio stream.Stdio) (int, error) { return a.runCommand(ctx, request, stdio) }}
	}
	return stream.Target{Ports: request.Ports, Dial: dialLoopback}
}

func dialLoopback(ctx context.Context, port uint16) (*net.TCPConn, error) {
	dialer := net.Dialer{Timeout: 10 * time.Second}
	for _, address := range []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()} {
		if conn, err := dialer.DialTCP(ctx, "tcp", netip.AddrPort{}, netip.AddrPortFrom(address, port)); err == nil {
			return conn, nil
		}
	}
	return nil, fmt.Errorf("nothing in the guest accepts connections at localhost:%d", port)
}
