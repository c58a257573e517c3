package host

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"
)

// controlSocket is the Unix socket in the state directory on which the host serves local commands, to root
// only. GET /status returns a report and GET /plan the plan for the current declaration. POST /plan and POST
// /apply take a declaration. It also serves /healthz and /metrics.
const controlSocket = "control.sock"

// controlSocketAddress returns the socket's address via /proc/self/fd, because a Unix socket address is
// limited to 107 bytes and the state directory's path may be longer. The address is valid until release is
// called.
func controlSocketAddress(layout Layout) (address string, release func(), err error) {
	dir, err := os.Open(layout.State)
	if err != nil {
		return "", nil, err
	}
	return fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), controlSocket), func() { dir.Close() }, nil
}

// controlServer serves the control socket.
type controlServer struct {
	*environment
	acceptor     *acceptor
	brokerClient *brokerClient
	node         *nodeState
	planner      *modulePlanner
	protection   *protection
	reporter     *reporter
}

func (cs *controlServer) serveControlSocket() (stop func(), err error) {
	address, release, err := controlSocketAddress(cs.layout)
	if err != nil {
		return nil, err
	}
	_ = os.Remove(cs.layout.statePath(controlSocket))
	listener, err := net.Listen("unix", address)
	if err != nil {
		release()
		return nil, fmt.Errorf("open control socket: %w", err)
	}
	if err := os.Chmod(cs.layout.statePath(controlSocket), 0o600); err != nil {
		_ = listener.Close()
		release()
		return nil, fmt.Errorf("restrict access to the control socket: %w", err)
	}
	server := &http.Server{Handler: cs.controlAPIHandler(), ReadHeaderTimeout: 10 * time.Second}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(listener)
	}()
	return func() {
		_ = server.Close()
		<-done
		_ = os.Remove(cs.layout.statePath(controlSocket))
		release()
	}, nil
}

func (cs *controlServer) controlAPIHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, r *http.Request) {
		report := cs.reporter.report(r.Context())
		cs.brokerClient.addBrokerStatus(&report)
		writeResponse(w, report, nil)
	})
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "ok\n")
	})
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, r *http.Request) { cs.writeMetrics(r.Context(), w) })
	mux.HandleFunc("GET /plan", func(w http.ResponseWriter, r *http.Request) {
		steps, err := cs.planner.planCurrent(r.Context())
		writeResponse(w, steps, err)
	})
	mux.HandleFunc("POST /plan", func(w http.ResponseWriter, r *http.Request) {
		data, err := io.ReadAll(r.Body)
		if err != nil {
			writeResponse(w, nil, err)
			return
		}
		steps, err := cs.planner.planProposed(r.Context(), "declaration", data)
		writeResponse(w, steps, err)
	})
	mux.HandleFunc("POST /apply", func(w http.ResponseWriter, r *http.Request) {
		data, err := io.ReadAll(r.Body)
		if err == nil {
			err = cs.acceptor.accept("declaration", data)
		}
		writeResponse(w, cs.node.snapshotState().Seen, err)
	})
	mux.HandleFunc("POST /free-disk", func(w http.ResponseWriter, r *http.Request) {
		writeResponse(w, cs.protection.relieveStateDisk(r.Context()), nil)
	})
	return mux
}

func writeResponse(w http.ResponseWriter, v any, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusUnprocessableEntity)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v)
}

func (cs *controlServer) writeMetrics(ctx context.Context, w io.Writer) {
	r := cs.reporter.report(ctx)
	phases := map[string]int{}
	for _, resource := range r.Resources {
		phases[resource.Phase]++
	}
	fmt.Fprintf(w, "mesh_host_generation_seen %d\nmesh_host_generation_applied %d\n", r.Seen, r.Applied)
	for _, phase := range []string{PhaseApplied, PhaseRunning, PhaseStarting, PhaseFailing, PhaseFailed, PhaseStopped} {
		fmt.Fprintf(w, "mesh_host_resources{phase=%q} %d\n", phase, phases[phase])
	}
}

// CallControlSocket sends an HTTP request to the control socket in the layout's state directory, and decodes
// the host's JSON response. If no host is running, the error wraps [ErrNotRunning].
func CallControlSocket(ctx context.Context, layout Layout, method, path string, body io.Reader, into any) error {
	address, release, err := controlSocketAddress(layout)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotRunning, err)
	}
	defer release()
	client := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", address)
		},
	}}
	request, err := http.NewRequestWithContext(ctx, method, "http://host"+path, body)
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotRunning, err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(response.Body, 64<<10))
		return errors.New(string(text))
	}
	return json.NewDecoder(response.Body).Decode(into)
}

// ErrNotRunning means that no host is listening on the state directory's control socket.
var ErrNotRunning = errors.New("mesh-host is not running")
