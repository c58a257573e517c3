package buildkitd

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/build/buildkitd/relay"
)

// controlOK is the success response on the control socket. Any other response is an error message.
const controlOK = "ok"

func requestNetworkForNamespace(id, namespacePath string) error {
	file, err := os.Open(namespacePath)
	if err != nil {
		return err
	}
	defer file.Close()
	return sendControlRequest(id, unix.UnixRights(int(file.Fd())))
}

// sendControlRequest asks buildkitd's supervising process to start or stop relaying a network namespace's
// traffic. To start, pass the namespace's file descriptor in unixRights. To stop, pass nil.
func sendControlRequest(namespaceID string, unixRights []byte) error {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: filepath.Join(sandboxDir, controlFile)})
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, _, err := conn.WriteMsgUnix([]byte(namespaceID), unixRights, nil); err != nil {
		return err
	}
	response, err := io.ReadAll(conn)
	if err == nil && string(response) != controlOK {
		err = fmt.Errorf("configure network namespace %s: %s", namespaceID, response)
	}
	return err
}

// controlServer handles requests to attach network namespaces to the traffic relay or detach them, one at a
// time.
type controlServer struct {
	relay  *relay.Relay
	detach map[string]context.CancelFunc
}

// startControlServer serves the control socket until the caller closes it.
func startControlServer(ctx context.Context, r *relay.Relay) (io.Closer, error) {
	_ = os.Remove(controlFile) // a killed process may have left its socket file
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: controlFile})
	if err != nil {
		return nil, err
	}
	go controlServer{relay: r, detach: map[string]context.CancelFunc{}}.serve(ctx, listener)
	return listener, nil
}

func (s controlServer) serve(ctx context.Context, listener *net.UnixListener) {
	for {
		conn, err := backoff.Accept(s.relay.Log, listener.AcceptUnix)
		if err != nil {
			return
		}
		response := controlOK
		if err := s.handleRequest(ctx, conn); err != nil {
			response = err.Error()
		}
		_, _ = io.WriteString(conn, response)
		_ = conn.Close()
	}
}

func (s controlServer) handleRequest(ctx context.Context, conn *net.UnixConn) error {
	id, namespace, err := readControlRequest(conn)
	if err != nil {
		return err
	}
	if detach, ok := s.detach[id]; ok {
		detach()
		delete(s.detach, id)
	}
	if namespace == nil {
		return nil
	}
	defer namespace.Close()
	ctx, detach := context.WithCancel(ctx)
	if err := s.relay.Attach(ctx, namespace); err != nil {
		detach()
		return err
	}
	s.detach[id] = detach
	return nil
}

func readControlRequest(conn *net.UnixConn) (id string, namespace *os.File, err error) {
	text, rights := make([]byte, 256), make([]byte, unix.CmsgSpace(4))
	n, rightsLen, _, _, err := conn.ReadMsgUnix(text, rights)
	if err != nil {
		return "", nil, err
	}
	id = string(text[:n])
	messages, err := unix.ParseSocketControlMessage(rights[:rightsLen])
	if err != nil || len(messages) == 0 {
		return id, nil, err
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil || len(fds) == 0 {
		return id, nil, err
	}
	return id, os.NewFile(uintptr(fds[0]), "network namespace"), nil
}
