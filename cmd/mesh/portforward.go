package main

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

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// forwardedPort is a local listener and the port that it leads to.
type forwardedPort struct {
	Local  string `json:"local"` // host:port
	Remote uint16 `json:"remote"`

	listener *net.TCPListener
}

func (a *app) portForwardCommand() *cobra.Command {
	var node, address, sandbox string
	cmd := &cobra.Command{
		Use:   "port-forward MODULE[/RESOURCE] [LOCAL:]REMOTE…",
		Short: "Forward local TCP ports to a module's container or service",
		Long: "Forward local TCP ports to a module's container or service, until you interrupt the command or the\n" +
			"stream breaks. LOCAL defaults to REMOTE; 0 chooses a free port. The remote port need not be\n" +
			"published. --timeout ends the forwarding only if you set that flag.\n\n" + exitHelp,
		Example: "  mesh port-forward postgres 15432:5432\n  mesh port-forward shop/server --node n1 3000 0:6060\n" +
			"  mesh port-forward --sandbox 4xw2k7abcdef 8080:80",
		Args: cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			ports, err := listenOnPorts(address, args[1:])
			defer closeListeners(ports)
			if err != nil {
				return err
			}
			in := api.TunnelForwardIn{Target: a.parseResourceTarget(args[0], node)}
			for _, port := range ports {
				in.Ports = append(in.Ports, int(port.Remote))
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				session, err := a.openForward(ctx, client, sandbox, in)
				if err != nil {
					return streamError(err)
				}
				defer session.Close()
				if !cmd.Flags().Changed("timeout") {
					ctx = cmd.Context()
				}
				return explainSandboxEnd(ctx, client, sandbox, a.forwardPorts(ctx, session, cmp.Or(args[0], "sandbox "+sandbox), ports))
			})
		},
	}
	addSingleNodeFlag(cmd, &node, "node to connect to, if the module runs on several nodes")
	cmd.Flags().StringVar(&address, "address", "127.0.0.1", "local IP address to listen on; anyone who can reach it can use the remote ports")
	addSandboxFlag(cmd, &sandbox, cobra.MinimumNArgs(1))
	return cmd
}

func (a *app) openForward(ctx context.Context, client *apiclient.Client, sandbox string, in api.TunnelForwardIn) (*stream.Session, error) {
	if sandbox == "" {
		return openStream(ctx, a, client, api.TunnelForward, in)
	}
	return openStream(ctx, a, client, api.TunnelSandbox, api.TunnelSandboxIn{ID: sandbox, Within: in.Within, Ports: in.Ports})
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
		return 0, 0, usageError("invalid port %q: expected [LOCAL:]REMOTE with numbers up to 65535, such as 8080:80", text)
	}
	return uint16(localPort), uint16(remotePort), nil
}

// listenOnPorts opens a listener for each mapping. The caller must close them, even after an error.
func listenOnPorts(address string, mappings []string) (ports []forwardedPort, err error) {
	ip, err := netip.ParseAddr(address)
	if err != nil {
		return nil, usageError("--address %s: expected an IP address, such as 127.0.0.1", address)
	}
	for _, mapping := range mappings {
		local, remote, err := parsePortMapping(mapping)
		if err != nil {
			return ports, err
		}
		listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(ip, local)))
		if err != nil {
			return ports, &exitError{code: exitFailed, message: err.Error(), hints: []string{fmt.Sprintf("0:%d chooses a free local port", remote)}}
		}
		ports = append(ports, forwardedPort{Local: listener.Addr().String(), Remote: remote, listener: listener})
	}
	return ports, nil
}

func closeListeners(ports []forwardedPort) {
	for _, port := range ports {
		port.listener.Close()
	}
}

// forwardPorts prints the ports, and serves them.
func (a *app) forwardPorts(ctx context.Context, session *stream.Session, target string, ports []forwardedPort) error {
	err := a.printResult(map[string]any{"ports": ports}, func() {
		for _, port := range ports {
			fmt.Fprintf(a.stdout, "forwarding %s to port %d of %s\n", port.Local, port.Remote, target)
		}
	})
	if err != nil {
		return err
	}
	return a.servePorts(ctx, session, ports, a.printError)
}

// servePorts serves the listeners until ctx is done or the session ends. The failure of one connection only goes to warn.
func (a *app) servePorts(ctx context.Context, session *stream.Session, ports []forwardedPort, warn func(string, ...string)) error {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer closeListeners(ports)
	defer cancel()
	var printing sync.Mutex
	report := func(port forwardedPort, err error) {
		if ctx.Err() == nil && session.Err() == nil {
			printing.Lock()
			defer printing.Unlock()
			warn(port.Local + ": " + err.Error())
		}
	}
	for _, port := range ports {
		running.Go(func() {
			for ctx.Err() == nil {
				conn, err := port.listener.AcceptTCP()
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
		return streamError(session.Err())
	case <-ctx.Done():
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return &exitError{code: exitTimeout, message: fmt.Sprintf("stopped forwarding after --timeout %s", a.timeout)}
	}
	return ctx.Err()
}
