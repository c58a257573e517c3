package stream

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/mesh-control/mesh/internal/network/httpconn"
)

// Target is what a host offers through one tunnel: either a program or ports. The client cannot ask for anything else.
// To report a reason to the client, Exec and Dial return an [*Error].
type Target struct {
	// Exec runs the program, at most once, and returns its exit code. It must stop the program when ctx ends.
	Exec func(ctx context.Context, stdio Stdio) (int, error)
	// Repeatable allows any number of calls of Exec, also concurrently.
	Repeatable bool

	Ports []uint16
	// Dial connects to one of Ports.
	Dial func(ctx context.Context, port uint16) (*net.TCPConn, error)
}

// Stdio connects a program to the client.
type Stdio struct {
	// Stdin returns [io.EOF] only if the client sent all of its input.
	Stdin io.Reader
	// Stdout and Stderr block while the client does not read. They must not be written to concurrently.
	Stdout, Stderr io.Writer
	Size           Size        // of the client's terminal at the start
	Resized        <-chan Size // holds the latest change
}

// Serve is the host's end of a tunnel. It handles the client's requests until ctx or the tunnel ends, then closes conn
// and waits for them.
func Serve(ctx context.Context, conn net.Conn, target Target) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	h := &handler{target: target, resized: make(chan Size, 1)}
	mux := http.NewServeMux()
	mux.Handle("POST "+pathExec, h.respond(h.exec))
	mux.Handle("POST "+pathResize, h.respond(h.resize))
	mux.Handle("POST "+pathForward, h.respond(h.forward))
	server := &http.Server{
		Handler: mux, Protocols: plainHTTP2(), HTTP2: http2Config(), ReadHeaderTimeout: relayTimeout,
		ErrorLog: log.New(io.Discard, "", 0), // it would log every broken tunnel
	}
	// Closing the connection is what cancels the requests, so that none can send a result after ctx ends.
	context.AfterFunc(ctx, func() { conn.Close() })
	_ = server.Serve(httpconn.Listener(closeNotifier{conn, cancel}, ctx.Done()))
	h.running.Lock() // never unlocked, so that no further request starts
}

type handler struct {
	target  Target
	started atomic.Bool
	resized chan Size
	running sync.RWMutex // each request holds a read lock
}

// respond adapts a function that writes frames, and ends its response with the result.
func (h *handler) respond(serve func(*http.Request, *frameWriter) (int, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !h.running.TryRLock() {
			return
		}
		defer h.running.RUnlock()
		w.Header().Set("Content-Type", "application/octet-stream")
		control := http.NewResponseController(w)
		frames := &frameWriter{to: writerFunc(func(p []byte) (int, error) {
			n, err := w.Write(p)
			return n, errors.Join(err, control.Flush())
		})}
		_ = frames.writeResult(serve(r, frames)) // the client detects a missing result
	}
}

func (h *handler) exec(r *http.Request, frames *frameWriter) (int, error) {
	if h.target.Exec == nil || (!h.target.Repeatable && h.started.Swap(true)) {
		return 0, Errorf(reasonRefused, "this stream has no program to start")
	}
	return h.target.Exec(r.Context(), Stdio{
		Stdin: r.Body, Stdout: frames.stream(frameData), Stderr: frames.stream(frameStderr), Size: requestedSize(r), Resized: h.resized,
	})
}

func (h *handler) resize(r *http.Request, _ *frameWriter) (int, error) {
	for size := requestedSize(r); ; {
		select {
		case h.resized <- size:
			return 0, nil
		case <-h.resized: // replace a size that has not been applied yet
		}
	}
}

func (h *handler) forward(r *http.Request, frames *frameWriter) (int, error) {
	port := queryNumber(r, "port")
	if !slices.Contains(h.target.Ports, port) {
		return 0, Errorf(reasonRefused, "this stream was not opened for port %d", port)
	}
	remote, err := h.target.Dial(r.Context(), port)
	if err != nil {
		return 0, err
	}
	defer remote.Close()
	defer context.AfterFunc(r.Context(), func() { reset(remote) })()
	upload, uploaded := &uploadWriter{conn: remote}, make(chan error, 1)
	go func() {
		_, err := io.Copy(upload, r.Body)
		if err == nil {
			_ = remote.CloseWrite() // fails if the server has already closed its end, which the download reports
		}
		uploaded <- err
	}()
	_, err = io.Copy(frames.stream(frameData), remote)
	if err == nil {
		err = upload.connectionError()
	}
	if err == nil {
		err = frames.write(frameEOF, nil)
	}
	if err != nil { // interrupt the upload
		reset(remote)
		r.Body.Close()
	}
	if err = cmp.Or(err, <-uploaded); err != nil {
		reset(remote)
	}
	return 0, err
}

func requestedSize(r *http.Request) Size {
	return Size{Rows: queryNumber(r, "rows"), Columns: queryNumber(r, "columns")}
}

// queryNumber returns a query parameter, or 0 if it is not a 16-bit number.
func queryNumber(r *http.Request, name string) uint16 {
	number, err := strconv.ParseUint(r.URL.Query().Get(name), 10, 16)
	if err != nil {
		return 0
	}
	return uint16(number)
}

type closeNotifier struct {
	net.Conn
	closed func()
}

func (c closeNotifier) Close() error {
	defer c.closed()
	return c.Conn.Close()
}
