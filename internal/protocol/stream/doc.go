// Package stream is the wire protocol of `mesh exec` and `mesh port-forward`.
//
// The client and the host each [Dial] the controller, which joins the two connections with a [Relay]. The client
// ([Session]) then speaks HTTP/2 to the host ([Serve]) through the relay. Each program, resize or forwarded
// connection is one request, so it has its own flow control, and HTTP/2 pings detect a silent network from both ends.
//
// A request's body is the raw input. A response is a sequence of frames, of which the last carries the result.
// A response without that frame is an error, however the connection ended.
//
// # Design
//
//   - A request's flow control window is 512 KiB. Both ends always read the connection, so a stalled reader blocks
//     neither pings, resizes nor other connections. With backpressure from TCP alone, as in a WebSocket, a stalled
//     reader would look like a dead peer.
//   - Each end pings after 15 silent seconds and gives up 30 seconds later. The relay gives up after a minute.
//   - A frame has a type, a length and up to 32 KiB. Frames separate stdout, stderr and a half-close.
//   - The relay uses the same frames towards the client, so that it can report why it closes a stream. It does not
//     parse the traffic, so the byte counts in events include the framing. It could read the traffic, as it could any
//     secret.
//   - Package net/http provides all of HTTP/2, so the host links no further library.
//
// Package reconcile/internal/machines/streams explains how a stream is opened and authorised.
package stream

import (
	"net/http"
	"time"
)

// MaxConnections is how many connections one tunnel forwards at a time. Further connections wait.
const MaxConnections = 256

// window is how much unread data each end buffers for one request.
const window = 512 << 10

// An end sends a ping after receiving nothing for pingInterval, and closes the tunnel if that goes unanswered for
// pingTimeout. The relay waits longer, so that its timeout applies only if an end does not detect the failure.
const (
	pingInterval = 15 * time.Second
	pingTimeout  = 30 * time.Second
	relayTimeout = time.Minute
)

// Paths of the requests that a client sends to a host.
const (
	pathExec    = "/exec"
	pathResize  = "/resize"
	pathForward = "/forward"
)

// Size is the size of a terminal, in characters.
type Size struct{ Rows, Columns uint16 }

func http2Config() *http.HTTP2Config {
	return &http.HTTP2Config{
		MaxConcurrentStreams: MaxConnections, MaxReadFrameSize: 2 * maxPayload,
		// The connection's window covers all requests, so that stalled ones cannot block the others.
		MaxReceiveBufferPerStream: window, MaxReceiveBufferPerConnection: (MaxConnections + 1) * window,
		SendPingTimeout: pingInterval, PingTimeout: pingTimeout,
	}
}

// plainHTTP2 selects HTTP/2 without TLS, because both connections to the controller are already encrypted.
func plainHTTP2() *http.Protocols {
	protocols := &http.Protocols{}
	protocols.SetUnencryptedHTTP2(true)
	return protocols
}
