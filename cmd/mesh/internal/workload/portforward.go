package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/stream"
)

// ForwardedPort is a local listener and the port that it leads to.
type ForwardedPort struct {
	Local  string `json:"local"` // host:port
	Remote uint16 `json:"remote"`

	Listener *net.TCPListener `json:"-"`
}

// parsePortMapping parses [LOCAL:]REMOTE. An empty LOCAL is 0.
func parsePortMapping(text string) (local, remote uint16, err error) {
	localText, remoteText, both := strings.Cut(text, ":")
	if !both {
		remoteText = localText
	}
	localPort, localErr := strconv.ParseUint(cmp.Or(localText, "0"), 10, 16)
	remotePort, remoteErr := strconv.ParseUint(remoteText, 10, 16)
	if localErr != nil || remoteErr != nil || remotePort == 0 {
		return 0, 0, cli.UsageError("invalid port %q: expected [LOCAL:]REMOTE with numbers up to 65535, such as 8080:80", text)
	}
	return uint16(localPort), uint16(remotePort), nil
}

// ListenOnPorts opens a listener for each mapping. The caller must close them, even after an error.
func ListenOnPorts(address string, mappings []string) (ports []ForwardedPort, err error) {
	ip, err := netip.ParseAddr(address)
	if err != nil {
		return nil, cli.UsageError("--address %s: expected an IP address, such as 127.0.0.1", address)
	}
	for _, mapping := range mappings {
		local, remote, err := parsePortMapping(mapping)
		if err != nil {
			return ports, err
		}
		listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(ip, local)))
		if err != nil {
			return ports, &cli.ExitError{Code: cli.ExitFailed, Message: err.Error(), Hints: []string{fmt.Sprintf("0:%d chooses a free local port", remote)}}
		}
		ports = append(ports, ForwardedPort{Local: listener.Addr().String(), Remote: remote, Listener: listener})
	}
	return ports, nil
}

// CloseListeners closes the local listeners of ports.
func CloseListeners(ports []ForwardedPort) {
	for _, port := range ports {
		port.Listener.Close()
	}
}

// ServePorts serves the listeners until ctx is done or the session ends. The failure of one connection only goes to warn.
func ServePorts(ctx context.Context, a *cli.App, session *stream.Session, ports []ForwardedPort, warn func(string, ...string)) error {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer CloseListeners(ports)
	defer cancel()
	var printing sync.Mutex
	report := func(port ForwardedPort, err error) {
		if ctx.Err() == nil && session.Err() == nil {
			printing.Lock()
			defer printing.Unlock()
			warn(port.Local + ": " + err.Error())
		}
	}
	for _, port := range ports {
		running.Go(func() {
			for ctx.Err() == nil {
				conn, err := port.Listener.AcceptTCP()
				if err != nil {
					report(port, err)
					backoff.Sleep(ctx, time.Second) // the process may be out of file descriptors
					continue
				}
				running.Go(func() {
					// Any other error means that the local client hung up.
					if err := session.Forward(ctx, port.Remote, conn); errors.As(err, new(*stream.Error)) {
						report(port, err)
					}
				})
			}
		})
	}
	select {
	case <-session.Done():
		return StreamError(session.Err())
	case <-ctx.Done():
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return &cli.ExitError{Code: cli.ExitTimeout, Message: fmt.Sprintf("stopped forwarding after --timeout %s", a.Timeout)}
	}
	return ctx.Err()
}
