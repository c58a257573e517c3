//go:build linux

package agent

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/internal/protocol/vm"
)

// Link is the supervisor's end of the guest's serial port.
type Link struct {
	Port string // QEMU's Unix socket
	// Connected is called each time that the agent has connected. Its context ends with the session.
	Connected func(context.Context)

	session atomic.Pointer[stream.Session]
}

// Run relays the clients' connections to the agent until ctx is done, and then closes the listener.
func (l *Link) Run(ctx context.Context, clients net.Listener) {
	defer clients.Close()
	go func() {
		for ctx.Err() == nil {
			if conn, err := clients.Accept(); err != nil {
				backoff.Sleep(ctx, reconnectDelay)
			} else {
				go l.relay(ctx, conn)
			}
		}
	}()
	for ; ctx.Err() == nil; backoff.Sleep(ctx, reconnectDelay) {
		if port, err := new(net.Dialer).DialContext(ctx, "unix", l.Port); err == nil { // QEMU may still be starting
			l.runSession(ctx, port)
		}
	}
}

// runSession closes the port and returns when the guest stops responding or violates the protocol.
func (l *Link) runSession(ctx context.Context, port net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { port.Close() })
	conn, err := echoGreeting(port)
	if err != nil {
		return
	}
	session, err := stream.Connect(ctx, conn)
	if err != nil {
		return
	}
	defer session.Close()
	l.session.Store(session)
	defer l.session.Store(nil)
	go func() {
		<-session.Done()
		cancel()
	}()
	l.Connected(ctx)
	<-ctx.Done()
}

func (l *Link) relay(ctx context.Context, client net.Conn) {
	defer client.Close()
	session := l.session.Load()
	if session == nil {
		return
	}
	if _, err := client.Write([]byte{0}); err == nil { // see vm.Request.Send
		_, _ = session.Exec(ctx, stream.Size{}, io.MultiReader(client, hangUp{}), client, io.Discard) // the client detects a missing result
	}
}

// hangUp turns the end of a client's input into an error, which cancels the request without the guest's cooperation.
type hangUp struct{}

func (hangUp) Read([]byte) (int, error) { return 0, net.ErrClosed }

// Call sends a request to the socket of a [Link], and returns the exit code.
func Call(ctx context.Context, socket string, request vm.Request, stdin io.Reader, stdout, stderr io.Writer) (int, error) {
	session, err := open(ctx, socket, request)
	if err != nil {
		return 0, err
	}
	defer session.Close()
	code, err := session.Exec(ctx, stream.Size{}, stdin, stdout, stderr)
	if err == nil {
		return code, nil
	}
	if session.Err() != nil {
		return 0, errors.New("the connection to the guest's agent was lost")
	}
	return 0, err
}

func open(ctx context.Context, socket string, request vm.Request) (*stream.Session, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return nil, vm.ErrNoAgent
	}
	if err := request.Send(ctx, conn); err != nil {
		conn.Close()
		return nil, err
	}
	return stream.Connect(ctx, conn)
}
