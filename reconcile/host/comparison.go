package host

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/ask"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

const (
	// askPause is the pause before a version that is worse is asked again.
	askPause = 500 * time.Millisecond
	// previousTimeout is how long the previous version may take. A page for which it is too slow proves nothing.
	previousTimeout = 30 * time.Second
)

// comparison asks a new container and its predecessor for the same pages.
type comparison struct {
	*backendRouter
	resource  schema.Resource
	container string
	wait      healthWait
	previous  control.Backend // zero in a first release
	// stored has the predecessor's answers if it has been stopped. The ingress then holds the visitors' requests.
	stored ask.Answers
}

// newComparison returns nil if the container is not asked. The first copy stands for the others.
func (u *moduleUpdate) newComparison(w DesiredResource, wait healthWait) *comparison {
	if u.trial.Phase != trialAsking || u.restoring || !u.isNewWithRoutes(w) || copies.First(w.Resource) != w.ID {
		return nil
	}
	previous := findCounterpart(u.trial.Before, newBackend(w.Resource, ""))
	if previous.Container == "" && hasProbe(wait.check.Health) {
		return nil
	}
	stored := u.node.trialOf(u.module).Answers[previous.Container]
	return &comparison{backendRouter: u.routes, resource: w.Resource, container: wait.container, wait: wait, previous: previous, stored: stored}
}

// findCounterpart returns the backend of another version that has the same ID or, after a rename, one of the same routes.
func findCounterpart(backends []control.Backend, of control.Backend) control.Backend {
	pages := ask.OwnPages(of.Routes)
	var renamed control.Backend
	for _, b := range backends {
		if b.ID == of.ID {
			return b
		}
		if slices.ContainsFunc(ask.OwnPages(b.Routes), func(page control.Page) bool { return slices.Contains(pages, page) }) {
			renamed = b
		}
	}
	return renamed
}

// askBeforeStop stores the answers of a container that cannot run beside its successor.
func (u *moduleUpdate) askBeforeStop(ctx context.Context, c engine.Container) {
	i := slices.IndexFunc(u.trial.Before, func(b control.Backend) bool { return b.Container == c.ID && b.CopyOf == "" })
	if u.trial.Phase != trialAsking || u.restoring || i < 0 || !isServing(u.trial.Before[i]) {
		return
	}
	b := u.trial.Before[i]
	answers := ask.All(ctx, b, u.routes.listPages(ctx, b, b), previousTimeout)
	u.node.updateTrial(u.module, u.trial.Attempt, func(t *trial) {
		all := map[string]ask.Answers{c.ID: answers}
		maps.Copy(all, t.Answers)
		t.Answers = all
	})
}

// listPages returns the paths of next's routes, and the pages that visitors have requested most often from previous.
func (br *backendRouter) listPages(ctx context.Context, previous, next control.Backend) []control.Page {
	pages := ask.OwnPages(next.Routes)
	for _, page := range br.readHistory(ctx, previous).Popular {
		if !slices.Contains(pages, page) {
			pages = append(pages, page)
		}
	}
	return pages
}

// await returns once the new container is no worse than its predecessor, or an error when its health window has ended.
func (c *comparison) await(ctx context.Context) error {
	container, err := c.engine.Inspect(ctx, c.container)
	if err != nil {
		return err
	}
	next := c.backendOf(ctx, c.resource, container)
	pages := c.listPages(ctx, c.previous, next)
	started := time.Now()
	answers := ask.Answers{}
	previous := ask.Answers(cloneMap(c.stored))
	for open := pages; ; open = answers.Unserved(pages) {
		timeout := c.releaseOrShorten(ctx, c.timeoutAfter(previous))
		maps.Copy(answers, ask.All(ctx, next, open, timeout))
		if answers.AllWork() {
			return nil
		}
		if c.stored == nil && isServing(c.previous) {
			maps.Copy(previous, ask.All(ctx, c.previous, open, previousTimeout))
		}
		page, isWorse := ask.FindWorse(pages, previous, answers, c.wait.check.Path)
		if c.previous.Container == "" {
			page, isWorse = ask.FindDead(pages, answers)
		}
		if !isWorse {
			return ctx.Err()
		}
		answer, _ := answers.To(page)
		hadTooLittleTime := answer.TimedOut && 2*timeout < c.timeoutAfter(previous)
		if !hadTooLittleTime && c.givesUp(ctx, answer, time.Since(started)) {
			return c.describe(page, previous, answers)
		}
		if !backoff.Sleep(ctx, askPause) {
			return ctx.Err()
		}
	}
}

// timeoutAfter returns how long the new container may take, given its predecessor's answers. In a first release, that is the time
// which a predecessor would get.
func (c *comparison) timeoutAfter(previous ask.Answers) time.Duration {
	if c.previous.Container == "" {
		return min(previousTimeout, c.wait.check.startupTimeout())
	}
	timeout := min(previous.Timeout(c.waits.ProbeTimeout), 2*previousTimeout)
	if limit := c.errorLimit(); limit > 0 && timeout > limit { // visitors wait
		return max(limit, timeout/3)
	}
	return timeout
}

// releaseOrShorten gives the held requests to the new container before the ingress would refuse them. Until then, it shortens a timeout
// that would pass that moment.
func (c *comparison) releaseOrShorten(ctx context.Context, timeout time.Duration) time.Duration {
	if c.stored == nil {
		return timeout
	}
	if left := c.waits.HoldRelease - time.Since(c.wait.since); left > 0 {
		return min(timeout, max(left, c.waits.ProbeTimeout))
	}
	c.logIngressError(c.resource.ID, c.routeTo(ctx, c.resource, c.container))
	return timeout
}

// givesUp reports whether a container has been worse for too long. While the ingress holds requests, a plain error ends the wait early
// enough for the previous version to take them. One that may be starting gets them instead, and fails if they do.
func (c *comparison) givesUp(ctx context.Context, answer ask.Answer, asked time.Duration) bool {
	age := time.Since(c.wait.since)
	if age > c.wait.check.startupTimeout() {
		return true
	}
	limit := c.errorLimit()
	if limit == 0 {
		return false
	}
	mayBeStarting := answer.Status == http.StatusServiceUnavailable || (answer.Status == 0 && !hasProbe(c.wait.check.Health))
	if !mayBeStarting {
		return asked > limit
	}
	seen := c.readHistory(ctx, control.Backend{Container: c.container}).Total
	return seen.Failed() >= 10 && seen.MostFail()
}

// errorLimit returns how long the new container may answer with a plain error while visitors wait, or 0 if only its window applies.
// c may be nil.
func (c *comparison) errorLimit() time.Duration {
	if c == nil || c.stored == nil || c.wait.check.Window > 0 {
		return 0
	}
	return c.waits.HoldRelease / 3
}

// describe names a page that visitors have chosen only in the output, which needs the permission for logs.
func (c *comparison) describe(page control.Page, previous, next ask.Answers) error {
	answer, _ := next.To(page)
	result := answer.String()
	if before, compared := previous.To(page); compared {
		result += ", against " + before.String() + " from the previous version"
	}
	waited := time.Since(c.wait.since).Round(time.Second).String()
	if time.Since(c.wait.since) > c.wait.check.startupTimeout() {
		waited += " (health.window)"
	}
	describe := func(name string) error {
		err := fmt.Errorf("after %s, %s still gives %s", waited, name, result)
		return faultError{err, schema.Fault{Reason: schema.FaultServerErrors}}
	}
	request := "GET " + page.Host + page.Path
	if slices.Contains(ask.OwnPages(newBackend(c.resource, "").Routes), page) {
		return describe(request)
	}
	return outputError{describe("a page that visitors request"), request + ": " + result}
}
