package host

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
	"github.com/mesh-control/mesh/schema"
)

// Docker's defaults for a HEALTHCHECK.
const (
	imageCheckInterval = 30 * time.Second
	imageCheckTimeout  = 30 * time.Second
	imageCheckRetries  = 3
)

// healthCheck is the check that the host runs for a container or service: either the declared check or the
// image's HEALTHCHECK. Its paths are resolved for this machine.
type healthCheck struct {
	schema.Health
	// retries is how many times in a row the image's HEALTHCHECK must fail to make the container unhealthy.
	// It is 0 for a check that the module declares.
	retries int
	routes  []schema.Route // their ports must accept connections too
	mainPID int            // a service's newest process, which its check must tell from a predecessor
}

func hasProbe(h schema.Health) bool { return h.HTTP+h.TCP+h.Path != "" || len(h.Exec) > 0 }

func (c *healthCheck) interval() time.Duration { return cmp.Or(seconds(c.Interval), defaultInterval) }

func (c *healthCheck) startupTimeout() time.Duration {
	return cmp.Or(seconds(c.Window), timing.Default.HealthWindow)
}

func seconds(n int) time.Duration { return time.Duration(n) * time.Second }

func ceilSeconds(d time.Duration) int { return int((d + time.Second - 1) / time.Second) }

// healthCheckFor returns the health check of resource w, or nil if it has none. c is the resource's
// container, or the zero value for a service.
func (p pathResolver) healthCheckFor(w DesiredResource, c engine.Container) *healthCheck {
	check := p.declaredOrImageCheck(w, c)
	if len(routePorts(w.Routes)) > 0 {
		if check == nil {
			check = &healthCheck{Health: *cmp.Or(w.Health, &schema.Health{})}
		}
		check.routes = w.Routes
	}
	return check
}

// routePorts returns the distinct container ports of routes, in order.
func routePorts(routes []schema.Route) []int {
	var ports []int
	for _, route := range routes {
		if route.Port != 0 && !slices.Contains(ports, route.Port) {
			ports = append(ports, route.Port)
		}
	}
	return ports
}

func (p pathResolver) declaredOrImageCheck(w DesiredResource, c engine.Container) *healthCheck {
	var check healthCheck
	if w.Health != nil {
		expanded, _ := w.expandCommands() // creating the container has reported any error
		check.Health = *expanded.Health
	}
	switch {
	case check.Disable, w.RunOnce:
		return nil
	case !hasProbe(check.Health):
		return healthCheckFromImage(check.Health, c.Healthcheck)
	case check.Path != "":
		check.Port = cmp.Or(check.Port, cmp.Or(routePorts(w.Routes)...), defaultHealthPort(w.Ports, c.Exposed))
	case w.Type == schema.TypeService:
		check.Exec = nil
		for _, word := range w.Health.Exec {
			check.Exec = append(check.Exec, p.resolveArgument(word))
		}
	}
	return &check
}

// healthCheckFromImage converts an image's HEALTHCHECK to a healthCheck. Timings declared by the module
// override the image's.
func healthCheckFromImage(timings schema.Health, image *engine.Healthcheck) *healthCheck {
	if image.Command() == nil {
		return nil
	}
	check := &healthCheck{Health: timings, retries: cmp.Or(image.Retries, imageCheckRetries)}
	check.Exec = image.Command()
	check.Interval = cmp.Or(check.Interval, ceilSeconds(cmp.Or(image.Interval, imageCheckInterval)))
	check.Timeout = cmp.Or(check.Timeout, ceilSeconds(cmp.Or(image.Timeout, imageCheckTimeout)))
	check.Window = cmp.Or(check.Window, max(ceilSeconds(image.StartPeriod)+check.retries*check.Interval, ceilSeconds(timing.Default.HealthWindow)))
	return check
}

func defaultHealthPort(published []schema.Port, exposed []int) int {
	for _, port := range published {
		if port.Published().Protocol == "tcp" {
			return port.Container
		}
	}
	return cmp.Or(exposed...)
}

// imageHealthcheck returns an image's HEALTHCHECK. Podman does not report this for OCI images, so the host
// fetches the image's config blob from the registry instead. It finds the blob by Podman's image ID, which is
// the blob's digest.
func (f *containerFactory) imageHealthcheck(ctx context.Context, w DesiredResource, image engine.Image) *engine.Healthcheck {
	reference, inMeshRegistry := strings.CutPrefix(w.Image, schema.RegistryName+"/")
	if image.Healthcheck != nil || !inMeshRegistry || !f.engine.IsPodman(ctx) {
		return image.Healthcheck
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	repository, _, _ := strings.Cut(reference, "@")
	var document struct {
		Config struct{ Healthcheck *engine.Healthcheck }
	}
	body, _, err := f.store.openBlob(ctx, repository, "sha256:"+strings.TrimPrefix(image.ID, "sha256:"))
	if err == nil {
		defer body.Close()
		err = json.NewDecoder(io.LimitReader(body, 8<<20)).Decode(&document)
	}
	if err != nil { // not fatal: this container may be the registry, which cannot serve the image until it starts
		f.log.Warn("failed to read the image's HEALTHCHECK; the container runs without it", "resource", w.ID, "error", err)
	}
	return document.Config.Healthcheck
}

// forgetHealthProgress discards the uptimes that the update has observed, unless the next update is going to resume it.
func (u *moduleUpdate) forgetHealthProgress() {
	if u.current.Err() != nil {
		return
	}
	for _, step := range u.steps {
		u.healthLog.healthProgress.Delete(step.ID)
	}
}

// awaitHealth waits until a started container or service passes its health check.
//
// A newer declaration can interrupt the wait, but does not reset the deadline. Otherwise frequent pushes
// could keep an unhealthy resource from timing out and being rolled back. Nor does it reset the observed uptime,
// or they could keep a healthy resource from succeeding.
func (u *moduleUpdate) awaitHealth(w DesiredResource, wait healthWait) error {
	since, _ := u.healthLog.waitingSince.LoadOrStore(w.ID, wait.since)
	wait.since, wait.grace = since.(time.Time), u.startupGrace(w)
	if u.restoring || u.release.returnsTo(w) {
		wait.minWindow = u.waits.ReturnWindow
	}
	progress, _ := u.healthLog.healthProgress.LoadOrStore(w.ID, &uptime{})
	wait.progress = progress.(*uptime)
	err := u.prober.waitHealthy(u.active, wait)
	if err == nil || u.current.Err() == nil {
		u.healthLog.waitingSince.Delete(w.ID)
	}
	if err != nil {
		return err
	}
	u.passed.add(w.ID, wait)
	if wait.check != nil {
		u.healthLog.recordHealthCheckResult(w.ID, nil)
	}
	if wait.cloudInit {
		u.node.recordCloudInitWait(w.ID, wait.progress.cloudInit)
	}
	return nil
}
