package control

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
)

// Each ingress process has its own socket in socketDir. A connection carries one request and one response.
const (
	socketDir     = "control"
	socketNetwork = "unixpacket"
	maxMessage    = 16 << 10
	maxCounts     = 160 << 10 // the size of a response to OpCounts or OpHistory; the kernel allows little more
	maxFiles      = 8
	callTimeout   = DrainTimeout + 10*time.Second
)

// The operations of a [Request].
const (
	OpStatus         = "status"
	OpReloadBackends = "reload-backends"
	OpReloadTable    = "reload-table"
	OpListeners      = "listeners"
	OpCounts         = "loads"
	OpHistory        = "history"
)

// Request is a message to an ingress process.
type Request struct {
	Op    string `json:"op"`
	Drain string `json:"drain,omitempty"` // for [OpReloadBackends]: the ID whose replaced backends to wait for
	// Container is the subject of [OpHistory].
	Container string `json:"container,omitempty"`
}

// Response is an ingress process's reply.
type Response struct {
	PID       int    `json:"pid"`
	Accepting bool   `json:"accepting,omitempty"`
	Balances  bool   `json:"balances,omitempty"` // the ingress honours [Backend.CopyOf]
	Error     string `json:"error,omitempty"`
	// Loads is the response to [OpCounts], by container. It omits the empty ones.
	Loads   map[string]Load `json:"loads,omitempty"`
	History History         `json:"history,omitzero"`
	// FDs are the sockets returned for [OpListeners]. The receiver must close them.
	FDs []int `json:"-"`
}

// Broadcast sends a request to all running ingress processes at once, and returns the successful responses.
func (c Client) Broadcast(ctx context.Context, request Request) ([]Response, error) {
	dir, err := os.Open(filepath.Join(c.Dir, socketDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	var (
		calls     sync.WaitGroup
		mu        sync.Mutex
		responses []Response
	)
	for _, name := range names {
		calls.Go(func() {
			response, callErr := call(ctx, shortPath(dir, name), request)
			mu.Lock()
			defer mu.Unlock()
			if callErr == nil {
				responses = append(responses, response)
			} else if !processExited(callErr) {
				err = errors.Join(err, fmt.Errorf("ingress: %s: %w", request.Op, callErr))
			}
		})
	}
	calls.Wait()
	return responses, err
}

// shortPath names a file in dir within the 108 bytes that a socket address allows.
func shortPath(dir *os.File, name string) string {
	return fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), name)
}

func processExited(err error) bool {
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, fs.ErrNotExist) ||
		errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

func call(ctx context.Context, socket string, request Request) (Response, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conn, err := net.DialUnix(socketNetwork, nil, &net.UnixAddr{Name: socket})
	if err != nil {
		if errors.Is(err, syscall.ECONNREFUSED) {
			removeAbandoned(socket)
		}
		return Response{}, err
	}
	defer conn.Close()
	context.AfterFunc(ctx, func() { conn.Close() })
	var response Response
	limit := maxMessage
	if request.Op == OpCounts || request.Op == OpHistory {
		limit = maxCounts
	}
	if err = send(conn, request, nil); err == nil {
		response.FDs, err = receive(conn, &response, limit)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		err = ctx.Err()
	case response.Error != "":
		err = errors.New(response.Error)
	}
	return response, err
}

// removeAbandoned deletes the socket of a killed process. A new socket also refuses connections, between bind and listen.
func removeAbandoned(socket string) {
	if info, err := os.Stat(socket); err == nil && time.Since(info.ModTime()) > time.Minute {
		os.Remove(socket)
	}
}

func send(conn *net.UnixConn, message any, fds []int) error {
	data, err := json.Marshal(message)
	if err != nil {
		return err
	}
	_, _, err = conn.WriteMsgUnix(data, syscall.UnixRights(fds...), nil)
	return err
}

func receive(conn *net.UnixConn, message any, limit int) (fds []int, err error) {
	data, oob := make([]byte, limit), make([]byte, syscall.CmsgSpace(4*maxFiles))
	n, oobn, _, _, err := conn.ReadMsgUnix(data, oob)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(data[:n], message); err != nil {
		return nil, err
	}
	attached, err := syscall.ParseSocketControlMessage(oob[:oobn])
	if err != nil {
		return nil, err
	}
	if len(attached) == 0 {
		return nil, nil
	}
	return syscall.ParseUnixRights(&attached[0])
}

// Serve creates a control socket in the ingress's directory and handles its requests concurrently until stop is called.
// It closes the FDs of each response after sending them.
func Serve(ingressDir string, handle func(Request) Response) (stop func(), err error) {
	path := filepath.Join(ingressDir, socketDir)
	if err := errors.Join(makeDir(ingressDir), makeDir(path)); err != nil {
		return nil, err
	}
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	listener, err := net.ListenUnix(socketNetwork, &net.UnixAddr{Name: shortPath(dir, rand.Text())})
	if err != nil {
		dir.Close()
		return nil, fmt.Errorf("create a control socket in %s: %w", path, err)
	}
	go acceptRequests(listener, handle)
	return func() {
		listener.Close() // unlinks the socket through dir
		dir.Close()
	}, nil
}

func acceptRequests(listener *net.UnixListener, handle func(Request) Response) {
	for {
		conn, err := backoff.Accept(nil, listener.AcceptUnix)
		if err != nil {
			return
		}
		go respond(conn, handle)
	}
}

func respond(conn *net.UnixConn, handle func(Request) Response) {
	defer conn.Close()
	var request Request
	if _, err := receive(conn, &request, maxMessage); err != nil {
		return
	}
	response := handle(request)
	response.PID = os.Getpid()
	_ = send(conn, response, response.FDs) // fails only if the caller has gone
	for _, fd := range response.FDs {
		syscall.Close(fd)
	}
}
