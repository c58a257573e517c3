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
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

const (
	probeTimeout = 3 * time.Second
	// A container or service without a health check has to be up at this many samples.
	samples     = 5
	sampleEvery = 300 * time.Millisecond

	defaultWindow   = 30 * time.Second
	defaultInterval = 10 * time.Second
)

// prober asks whether what runs also works.
type prober struct {
	engine *engine.Engine
	web    *http.Client
}

// newProber makes one; certificates are not checked, since nothing is told to who answers.
func newProber(e *engine.Engine) *prober {
	return &prober{engine: e, web: &http.Client{
		Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}, //nolint:gosec // see above
	}}
}

// probe runs a health check once. container is the engine's id, "" for a service.
func (p *prober) probe(ctx context.Context, health schema.Health, container string) error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(seconds(health.Timeout), probeTimeout))
	defer cancel()
	switch {
	case health.HTTP != "":
		return p.http(ctx, health)
	case health.Path != "":
		return p.path(ctx, health, container)
	case health.TCP != "":
		return connects(ctx, health.TCP, container != "")
	case len(health.Exec) > 0 && container != "":
		code, err := p.engine.Exec(ctx, container, health.Exec)
		if err != nil {
			return fmt.Errorf("health check: %w", err)
		}
		if code != 0 {
			return fmt.Errorf("health check: %s ended with exit code %d", health.Exec[0], code)
		}
		return nil
	case len(health.Exec) > 0:
		return runCheck(ctx, health.Exec)
	}
	return errors.New("health check: it says neither http, tcp nor exec")
}

// hangUp is how long a peer may take to hang up on a connection that it has taken for nobody.
const hangUp = 250 * time.Millisecond

// connects succeeds when somebody takes a connection. Before a container may stand an engine's
// proxy, which takes one for a program that does not listen yet, and hangs up: there it has to
// be kept as well. A server waits to be spoken to, or speaks first.
func connects(ctx context.Context, address string, proxied bool) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if errors.Is(err, syscall.ECONNRESET) && !proxied {
		return nil // taken, and reset before we looked; a port where nobody listens refuses
	}
	if err != nil {
		return fmt.Errorf("health check: %w", err)
	}
	defer conn.Close()
	if !proxied {
		return nil
	}
	if err := conn.SetReadDeadline(time.Now().Add(hangUp)); err != nil {
		return fmt.Errorf("health check: %w", err)
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("health check: %s takes connections and hangs up: %w", address, err)
	}
	return nil
}

// runCheck runs a health check on this machine. Its process group ends with ctx, and a child
// that keeps its output open is not waited for.
func runCheck(ctx context.Context, words []string) error {
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	out := &firstBytes{left: 200}
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	err := cmd.Run()
	if cmd.Process != nil { // its children end with it
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	}
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return fmt.Errorf("health check: %s: %w: %s", words[0], err, strings.TrimSpace(out.text.String()))
	}
	return nil
}

// firstBytes keeps the beginning of what is written.
type firstBytes struct {
	text strings.Builder
	left int
}

func (f *firstBytes) Write(p []byte) (int, error) {
	kept := p[:min(len(p), f.left)]
	f.left -= len(kept)
	f.text.Write(kept)
	return len(p), nil
}

func (p *prober) http(ctx context.Context, health schema.Health) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, health.HTTP, nil)
	if err != nil {
		return fmt.Errorf("health check: %w", err)
	}
	response, err := p.web.Do(request)
	if err != nil {
		return fmt.Errorf("health check: %w", err)
	}
	response.Body.Close()
	healthy := response.StatusCode >= 200 && response.StatusCode <= 299
	if len(health.Status) > 0 {
		healthy = slices.Contains(health.Status, response.StatusCode)
	}
	if !healthy {
		return fmt.Errorf("health check: %s answers %s", health.HTTP, response.Status)
	}
	return nil
}

// path requests a path from the container's own address. A redirect is not followed, because it usually names
// the application's public address.
func (p *prober) path(ctx context.Context, health schema.Health, container string) error {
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
		return fmt.Errorf("health check: %w", err)
	}
	request.Host = "localhost:" + port // frameworks that check the host name accept this one
	response, err := p.web.Transport.RoundTrip(request)
	if err != nil {
		return fmt.Errorf("health check: GET %s: %w", health.Path, err)
	}
	response.Body.Close()
	if slices.Contains(health.Status, response.StatusCode) || len(health.Status) == 0 && response.StatusCode < http.StatusBadRequest {
		return nil
	}
	return fmt.Errorf("health check: GET %s on port %s returned %s", health.Path, port, response.Status)
}

// vital is what a look at a container or service shows.
type vital struct {
	running  bool
	ended    bool // over, as its policy allows
	exit     *int
	restarts int
	problem  string // why it could not be started
}

// startup is when the wait for a program began, and for how long its crashes are tolerated.
type startup struct {
	since time.Time
	grace time.Duration
}

// prove watches something that was just started until it has shown that it works: it is up at
// so many samples without a restart, and its health check, where it has one, succeeds within the
// window. look gives its vital signs; ready is called once the check succeeds, when it can be
// used and may still end in a moment.
func (p *prober) prove(ctx context.Context, health *healthCheck, start startup, container string, look func() (vital, error), ready func()) error {
	first, err := look()
	if err != nil {
		return err
	}
	var last error
	up, healthy, restarts := 0, false, first.restarts
	for {
		now, err := look()
		if err != nil {
			return err
		}
		if up++; !now.running || now.restarts != restarts {
			up, healthy, restarts = 0, false, now.restarts
		}
		tolerant := time.Since(start.since) < start.grace
		if tolerant {
			first.restarts = now.restarts
		}
		switch done, err := verdict(now, first, health != nil || tolerant); {
		case err != nil:
			return err
		case done:
			return nil
		}
		if health != nil && now.running && !healthy {
			if last = p.probe(ctx, health.Health, container); last == nil {
				healthy = true
				ready()
			}
		}
		if up >= samples && (healthy || health == nil) {
			return nil
		}
		if health != nil && !healthy && !tolerant && time.Since(start.since) > health.window() {
			if last == nil {
				last = errors.New("it does not stay up")
			}
			return fmt.Errorf("not healthy within %s: %w", max(health.window(), start.grace), last)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(sampleEvery):
		}
	}
}

// verdict judges vital signs: done when nothing more is to be waited for.
func verdict(now, first vital, checked bool) (done bool, err error) {
	restarts := now.restarts - first.restarts
	switch {
	case now.problem != "":
		return false, errors.New(now.problem)
	case now.ended && now.exit != nil && *now.exit != 0:
		return false, fmt.Errorf("it ended with exit code %d", *now.exit)
	case now.ended:
		return true, nil
	case restarts >= services.LoopRestarts, restarts > 0 && !checked:
		return false, fmt.Errorf("it restarts again and again%s", exitText(now.exit))
	case !now.running && !checked:
		return false, fmt.Errorf("it does not stay up%s", exitText(now.exit))
	}
	return false, nil
}

func exitText(code *int) string {
	if code == nil {
		return ""
	}
	return fmt.Sprintf(", last with exit code %d", *code)
}
