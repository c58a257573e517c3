package host

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

const (
	probeTimeout = 3 * time.Second
	// requiredSamples is how many consecutive polls must find a new container or service running before it
	// counts as started.
	requiredSamples = 5
	sampleInterval  = 300 * time.Millisecond

	defaultWindow   = 30 * time.Second
	defaultInterval = 10 * time.Second
)

// prober runs health checks.
type prober struct {
	engine     *engine.Engine
	httpClient *http.Client
}

// newProber returns a prober. It skips certificate verification, because probes send nothing confidential.
func newProber(e *engine.Engine) *prober {
	return &prober{engine: e, httpClient: &http.Client{
		//nolint:gosec // health probes send nothing confidential
		Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
	}}
}

// probe runs a health check once. container is the container's id, or "" for a service.
func (p *prober) probe(ctx context.Context, health schema.Health, container string) error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(seconds(health.Timeout), probeTimeout))
	defer cancel()
	switch {
	case health.HTTP != "":
		return p.probeURL(ctx, health)
	case health.Path != "":
		return p.probeContainerHTTPPath(ctx, health, container)
	case health.TCP != "":
		return probeTCP(ctx, health.TCP, container != "")
	case len(health.Exec) > 0 && container != "":
		code, err := p.engine.Exec(ctx, container, health.Exec)
		if err != nil {
			return fmt.Errorf("health check: %w", err)
		}
		if code != 0 {
			return fmt.Errorf("health check: %s exited with code %d", health.Exec[0], code)
		}
		return nil
	case len(health.Exec) > 0:
		return runHealthCheckCommand(ctx, health.Exec)
	}
	return errors.New("health check: one of http, tcp or exec is required")
}

// proxyCloseWait is how long an engine's port proxy may take to close a connection that it cannot forward.
const proxyCloseWait = 250 * time.Millisecond

// probeTCP checks that address accepts connections. If viaPortProxy is true, the connection must also stay
// open or deliver data. The reason is that a container engine's port proxy accepts every connection, and then
// closes it if the container is not listening.
func probeTCP(ctx context.Context, address string, viaPortProxy bool) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if errors.Is(err, syscall.ECONNRESET) && !viaPortProxy {
		return nil // the connection was accepted and then reset; a closed port would return ECONNREFUSED
	}
	if err != nil {
		return fmt.Errorf("TCP health check: %w", err)
	}
	defer conn.Close()
	if !viaPortProxy {
		return nil
	}
	if err := conn.SetReadDeadline(time.Now().Add(proxyCloseWait)); err != nil {
		return fmt.Errorf("TCP health check: set read deadline: %w", err)
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("health check: %s accepted the connection and closed it immediately: %w", address, err)
	}
	return nil
}

// runHealthCheckCommand runs a health check command on the machine. It kills the command's process group when ctx is
// done, and does not wait for children that keep the output open.
func runHealthCheckCommand(ctx context.Context, args []string) error {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	out := &prefixWriter{remaining: 200}
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	err := cmd.Run()
	if cmd.Process != nil { // kill any remaining children
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	}
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return fmt.Errorf("health check: %s: %w: %s", args[0], err, strings.TrimSpace(out.text.String()))
	}
	return nil
}

// prefixWriter stores the first bytes written to it and discards the rest.
type prefixWriter struct {
	text      strings.Builder
	remaining int
}

func (f *prefixWriter) Write(p []byte) (int, error) {
	prefix := p[:min(len(p), f.remaining)]
	f.remaining -= len(prefix)
	f.text.Write(prefix)
	return len(p), nil
}

func (p *prober) probeURL(ctx context.Context, health schema.Health) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, health.HTTP, nil)
	if err != nil {
		return fmt.Errorf("health check: build HTTP request: %w", err)
	}
	response, err := p.httpClient.Do(request)
	if err != nil {
		return fmt.Errorf("health check: %w", err)
	}
	response.Body.Close()
	healthy := response.StatusCode >= 200 && response.StatusCode <= 299
	if len(health.Status) > 0 {
		healthy = slices.Contains(health.Status, response.StatusCode)
	}
	if !healthy {
		return fmt.Errorf("health check: %s returned %s", health.HTTP, response.Status)
	}
	return nil
}

// probeContainerHTTPPath sends an HTTP GET for health.Path to the container's IP address. It does not follow
// redirects, because they usually point to the application's public address.
func (p *prober) probeContainerHTTPPath(ctx context.Context, health schema.Health, container string) error {
	c, err := p.engine.Inspect(ctx, container)
	switch {
	case err != nil:
		return fmt.Errorf("health check: %w", err)
	case health.Port == 0:
		return errors.New(`health check: the container publishes and exposes no port; set "port" in "health"`)
	case c.Address == "":
		return errors.New(`health check: the container has no network address; use "exec" instead of "path"`)
	}
	port := strconv.Itoa(health.Port)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+net.JoinHostPort(c.Address, port)+health.Path, nil)
	if err != nil {
		return fmt.Errorf("health check: build HTTP request: %w", err)
	}
	request.Host = "localhost:" + port // web frameworks that validate the Host header accept localhost
	response, err := p.httpClient.Transport.RoundTrip(request)
	if err != nil {
		return fmt.Errorf("health check: GET %s: %w", health.Path, err)
	}
	response.Body.Close()
	if slices.Contains(health.Status, response.StatusCode) || len(health.Status) == 0 && response.StatusCode < http.StatusBadRequest {
		return nil
	}
	return fmt.Errorf("health check: GET %s on port %s returned %s", health.Path, port, response.Status)
}

// runState is the process state of a container or service.
type runState struct {
	running    bool
	ended      bool // exited, and its restart policy does not restart it
	exitCode   *int
	restarts   int
	startError string
}

// startupTiming holds the time at which the host began waiting for a container or service to become healthy,
// and the grace period during which crashes are tolerated.
type startupTiming struct {
	since time.Time
	grace time.Duration
}

// waitHealthy waits for a newly started container or service to become stable. The process must stay up for
// requiredSamples consecutive polls. If it has a health check, the check must also pass within the startup
// timeout.
//
// onHealthy is called as soon as the check passes, so that dependent resources can start early. waitHealthy
// can still fail afterwards.
func (p *prober) waitHealthy(
	ctx context.Context, health *healthCheck, start startupTiming, container string, inspect func() (runState, error), onHealthy func(),
) error {
	first, err := inspect()
	if err != nil {
		return err
	}
	var probeErr error
	up, healthy, restarts := 0, false, first.restarts
	for {
		now, err := inspect()
		if err != nil {
			return err
		}
		if up++; !now.running || now.restarts != restarts {
			up, healthy, restarts = 0, false, now.restarts
		}
		inGrace := time.Since(start.since) < start.grace
		if inGrace {
			first.restarts = now.restarts
		}
		switch done, err := checkProcessExitAndRestarts(now, first, health != nil || inGrace); {
		case err != nil:
			return err
		case done:
			return nil
		}
		if health != nil && now.running && !healthy {
			if probeErr = p.probe(ctx, health.Health, container); probeErr == nil {
				healthy = true
				onHealthy()
			}
		}
		if up >= requiredSamples && (healthy || health == nil) {
			return nil
		}
		if health != nil && !healthy && !inGrace && time.Since(start.since) > health.startupTimeout() {
			if probeErr == nil {
				probeErr = errors.New("process does not stay up")
			}
			return fmt.Errorf("not healthy within %s: %w", max(health.startupTimeout(), start.grace), probeErr)
		}
		if !backoff.Sleep(ctx, sampleInterval) {
			return ctx.Err()
		}
	}
}

// checkProcessExitAndRestarts reports whether a process has exited successfully. It returns an error if the
// process has failed or restarted too often. With allowRestarts, "too often" means a crash loop. Otherwise it
// means any restart since the first observation.
func checkProcessExitAndRestarts(now, first runState, allowRestarts bool) (done bool, err error) {
	restarts := now.restarts - first.restarts
	switch {
	case now.startError != "":
		return false, errors.New(now.startError)
	case now.ended && now.exitCode != nil && *now.exitCode != 0:
		return false, fmt.Errorf("exited with code %d", *now.exitCode)
	case now.ended:
		return true, nil
	case restarts >= services.LoopRestarts, restarts > 0 && !allowRestarts:
		return false, fmt.Errorf("process keeps restarting%s", exitCodeSuffix(now.exitCode))
	case !now.running && !allowRestarts:
		return false, fmt.Errorf("process does not stay up%s", exitCodeSuffix(now.exitCode))
	}
	return false, nil
}

func exitCodeSuffix(code *int) string {
	if code == nil {
		return ""
	}
	return fmt.Sprintf(", last exit code %d", *code)
}
