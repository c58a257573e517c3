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

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
	"github.com/mesh-control/mesh/schema"
)

const defaultInterval = 10 * time.Second

// prober runs health checks.
type prober struct {
	engine     *engine.Engine
	waits      *timing.Waits
	httpClient *http.Client
	h2c        *http.Transport // for containers that speak HTTP/2 without TLS
	commands   checkCommands
}

// newProber returns a prober. It skips certificate verification, because probes send nothing confidential.
func newProber(e *engine.Engine) *prober {
	h2c := &http.Transport{DisableKeepAlives: true, Protocols: new(http.Protocols)}
	h2c.Protocols.SetUnencryptedHTTP2(true)
	return &prober{engine: e, waits: &timing.Default, h2c: h2c, httpClient: &http.Client{
		//nolint:gosec // health probes send nothing confidential
		Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
	}}
}

// runCheck runs a health check once. container is the container's id, or "" for a service.
// A failure during a backup's pause does not count.
func (p *prober) runCheck(ctx context.Context, health *healthCheck, container string) error {
	if p.engine == nil {
		return p.attemptCheck(ctx, health, container)
	}
	return p.engine.RetryAfterPause(ctx, func() error { return p.attemptCheck(ctx, health, container) })
}

func (p *prober) attemptCheck(ctx context.Context, health *healthCheck, container string) error {
	timeout, caller := cmp.Or(seconds(health.Timeout), p.waits.ProbeTimeout), ctx
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := p.probeRoutePorts(ctx, health, container); err != nil {
		return err
	}
	switch {
	case health.HTTP != "":
		return p.probeURL(ctx, health.Health)
	case health.Path != "":
		return p.probeContainerHTTPPath(ctx, health, container)
	case health.TCP != "":
		return probeTCP(ctx, health.TCP, container != "")
	case len(health.Exec) > 0:
		return p.probeCommand(caller, health.Exec, container, health.mainPID, timeout)
	}
	return nil
}

// probeCommand runs a check's command in the container, or on the machine for a service.
func (p *prober) probeCommand(ctx context.Context, args []string, container string, mainPID int, timeout time.Duration) error {
	key := fmt.Sprintf("%s %d %s %q", container, mainPID, timeout, args)
	return p.commands.run(ctx, key, timeout, func(ctx context.Context) error {
		if container == "" {
			return runHealthCheckCommand(ctx, args, mainPID)
		}
		code, err := p.engine.Exec(ctx, container, args)
		if err != nil {
			return fmt.Errorf("health check: %w", err)
		}
		if code != 0 {
			return fmt.Errorf("health check: %s exited with code %d", args[0], code)
		}
		return nil
	})
}

// probeRoutePorts checks that the ingress can connect to the container. It skips the port that "path" checks anyway.
func (p *prober) probeRoutePorts(ctx context.Context, health *healthCheck, container string) error {
	ports := slices.DeleteFunc(routePorts(health.routes), func(port int) bool { return health.Path != "" && port == health.Port })
	if len(ports) == 0 {
		return nil
	}
	c, err := p.engine.Inspect(ctx, container)
	if err != nil {
		return fmt.Errorf("health check: %w", err)
	}
	if c.Address == "" {
		return errors.New(`the container has routes but no network address; check its "networks"`)
	}
	address := p.findListeningAddress(ctx, c, routePorts(health.routes), "")
	for _, port := range ports {
		if err := probeTCP(ctx, net.JoinHostPort(address, strconv.Itoa(port)), false); err != nil {
			return fmt.Errorf(`%w; the application must listen on 0.0.0.0:%d, the "port" of its route`, err, port)
		}
	}
	return nil
}

// findListeningAddress returns the address of c at which most of the ports accept connections. A server that listens
// on its host name, as Next.js does, is on only one of its networks, and that can change at each start. In a tie, the
// current address wins, if c still has it.
func (p *prober) findListeningAddress(ctx context.Context, c engine.Container, ports []int, current string) string {
	ctx, cancel := context.WithTimeout(ctx, p.waits.ProbeTimeout)
	defer cancel()
	addresses := p.engine.Addresses(ctx, c)
	if len(addresses) < 2 {
		return c.Address
	}
	if i := slices.Index(addresses, current); i > 0 {
		addresses[0], addresses[i] = addresses[i], addresses[0]
	}
	best, most := addresses[0], 0
	for _, address := range addresses {
		open := 0
		for _, port := range ports {
			if probeTCP(ctx, net.JoinHostPort(address, strconv.Itoa(port)), false) == nil {
				open++
			}
		}
		if open > most {
			best, most = address, open
		}
		if most == len(ports) {
			break
		}
	}
	return best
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
func runHealthCheckCommand(ctx context.Context, args []string, mainPID int) error {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "MAINPID="+strconv.Itoa(mainPID))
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
		return withLogTail(fmt.Errorf("health check: %s: %w", args[0], err), out.text.String())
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

// probeContainerHTTPPath checks health.Path at the container's IP address.
func (p *prober) probeContainerHTTPPath(ctx context.Context, health *healthCheck, container string) error {
	c, err := p.engine.Inspect(ctx, container)
	switch {
	case err != nil:
		return fmt.Errorf("health check: %w", err)
	case health.Port == 0:
		return errors.New(`health check: the container publishes and exposes no port; set "port" in "health"`)
	case c.Address == "":
		return errors.New(`health check: the container has no network address; use "exec" instead of "path"`)
	}
	return p.probePath(ctx, health, p.findListeningAddress(ctx, c, []int{health.Port}, ""))
}

// probePath sends an HTTP GET for health.Path. It does not follow redirects, because they usually point to the
// application's public address.
func (p *prober) probePath(ctx context.Context, health *healthCheck, address string) error {
	port := strconv.Itoa(health.Port)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+net.JoinHostPort(address, port)+health.Path, nil)
	if err != nil {
		return fmt.Errorf("health check: build HTTP request: %w", err)
	}
	request.Host = "localhost:" + port // more often an allowed host name than the IP address
	transport := p.httpClient.Transport
	if i := slices.IndexFunc(health.routes, func(r schema.Route) bool { return r.Port == health.Port }); i >= 0 {
		// Imitate the ingress. An application may reject other host names, or redirect to HTTPS however broken it is.
		request.Host = health.routes[i].Host
		request.Header.Set("X-Forwarded-Proto", "https")
		if health.routes[i].Protocol == schema.ProtocolH2C {
			transport = p.h2c
		}
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return fmt.Errorf("health check: GET %s: %w", health.Path, err)
	}
	response.Body.Close()
	if slices.Contains(health.Status, response.StatusCode) || (len(health.Status) == 0 && response.StatusCode < http.StatusBadRequest) {
		return nil
	}
	err = fmt.Errorf("health check: GET %s on port %s returned %s", health.Path, port, response.Status)
	if response.StatusCode == http.StatusBadRequest || response.StatusCode == http.StatusForbidden {
		return fmt.Errorf("%w; check that the application allows the host name %s", err, request.Host)
	}
	if response.StatusCode == http.StatusInternalServerError {
		return brokenPageError{err}
	}
	return err
}

// brokenPageError is the status 500 from a health check. A server that is still starting rather answers with 502 or 503, or not at all.
type brokenPageError struct{ error }
