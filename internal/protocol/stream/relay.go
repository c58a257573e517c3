package stream

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"
)

// ErrClientClosed is the cause of a tunnel's end if the client closed it, which is also how every session finishes.
var ErrClientClosed = errors.New("closed by the client")

// farewellTimeout is how long a relay tries to send the client its reason for closing.
const farewellTimeout = 2 * time.Second

// Relay is the controller's part of a tunnel. It does not interpret the traffic. It frames the bytes for the client,
// so that it can add its own messages.
type Relay struct {
	client net.Conn
	input  *bufio.Reader
	output frameWriter
	ctx    context.Context
	cancel context.CancelCauseFunc
	peeked chan struct{} // closed once the client has sent its first byte or has disconnected
	torn   bool          // a frame was written in part, so no other can follow
}

// NewRelay takes over the client's connection. The returned context ends with ctx, or when either end disconnects.
// The caller must call [Relay.Close].
func NewRelay(ctx context.Context, client net.Conn) (*Relay, context.Context) {
	r := &Relay{client: client, input: bufio.NewReader(client), peeked: make(chan struct{})}
	r.output.to = writerFunc(func(p []byte) (int, error) {
		n, err := client.Write(p)
		r.torn = r.torn || err != nil
		return n, err
	})
	r.ctx, r.cancel = context.WithCancelCause(ctx)
	context.AfterFunc(r.ctx, func() { _ = client.SetWriteDeadline(time.Now().Add(farewellTimeout)) })
	go func() {
		defer close(r.peeked)
		if _, err := r.input.Peek(1); err != nil {
			r.cancel(ErrClientClosed)
		}
	}()
	return r, r.ctx
}

// ReportWaiting tells the client why the host has not connected yet.
func (r *Relay) ReportWaiting(note string) error { return r.output.write(frameWaiting, []byte(note)) }

// Traffic counts the bytes that a relay forwarded, including the protocol's overhead.
type Traffic struct{ ToHost, ToClient int64 }

// Join forwards bytes between the client and host until the relay's context ends, and returns the cause. It closes host.
func (r *Relay) Join(host net.Conn) (Traffic, error) {
	var traffic Traffic
	var copying sync.WaitGroup
	copying.Go(func() { traffic.ToHost = r.forward(host, nodeEnd, r.clientInput(), clientEnd) })
	copying.Go(func() {
		if err := r.output.write(frameReady, nil); err != nil {
			r.cancel(ErrClientClosed)
		}
		traffic.ToClient = r.forward(r.output.stream(frameData), clientEnd, host, nodeEnd)
	})
	<-r.ctx.Done()
	_ = host.SetDeadline(time.Now())
	_ = r.client.SetReadDeadline(time.Now())
	copying.Wait()
	host.Close()
	return traffic, context.Cause(r.ctx)
}

// end describes one end of a relay.
type end struct {
	name   string
	closed error // the cause of the tunnel's end if this end disconnects
}

var (
	clientEnd = end{"client", ErrClientClosed}
	nodeEnd   = end{"node", Errorf(reasonInterrupted, "the node disconnected")}
)

// forward copies one direction until it fails or is idle for relayTimeout. Pings keep a working tunnel from being idle.
func (r *Relay) forward(to io.Writer, receiver end, from io.Reader, sender end) (total int64) {
	idle := time.AfterFunc(relayTimeout, func() {
		r.cancel(Errorf(reasonInterrupted, "no data passed from the %s to the %s for %s", sender.name, receiver.name, relayTimeout))
	})
	defer idle.Stop()
	total, _ = io.Copy(writerFunc(func(p []byte) (int, error) {
		idle.Reset(relayTimeout)
		n, err := to.Write(p)
		if err != nil {
			r.cancel(receiver.closed)
		}
		return n, err
	}), from)
	r.cancel(sender.closed)
	return total
}

// clientInput returns a reader for the client's bytes. Its first read waits for the check that NewRelay started.
func (r *Relay) clientInput() io.Reader {
	return readerFunc(func(p []byte) (int, error) {
		<-r.peeked
		return r.input.Read(p)
	})
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// Close sends cause to the client, with its reason if it is an [*Error], and closes the client's connection.
func (r *Relay) Close(cause error) {
	r.cancel(cause)
	if !r.torn && !errors.Is(cause, ErrClientClosed) && r.output.writeResult(0, cause) == nil {
		// Wait for the client to hang up. Closing a socket that has unread data resets it, which can discard the message.
		_ = r.client.SetReadDeadline(time.Now().Add(farewellTimeout))
		_, _ = io.Copy(io.Discard, r.clientInput())
	}
	r.client.Close()
	<-r.peeked
}
