package host

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/ask"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
)

const (
	// soakInterval is how often a soak reads the ingress's counts.
	soakInterval = 250 * time.Millisecond
	// minSoak is how long a later replica with visitors is watched. Failures prolong it.
	minSoak = 1500 * time.Millisecond
	// askAgainAfter is how long the previous version's answer for a page holds.
	askAgainAfter = 2 * time.Second
)

// soaker runs the soaks beside the modules' runners, so that a long one blocks nothing.
type soaker struct {
	*environment
	due      chan struct{}
	node     *nodeState
	releases *lastGoodStore
	routes   *backendRouter
	runners  *runner.Set
	secrets  *redactor
}

// runSoaks starts a soak for each trial that needs one, until ctx is done.
func (sk *soaker) runSoaks(ctx context.Context) {
	var soaks sync.WaitGroup
	defer soaks.Wait()
	var running sync.Map // has the attempts
	for ctx.Err() == nil {
		for module, t := range sk.node.snapshotState().Trials {
			if !t.keepsBothVersions() {
				continue
			}
			if _, isRunning := running.LoadOrStore(t.Attempt, true); !isRunning {
				soaks.Go(func() {
					(&soak{soaker: sk, module: module, trial: t}).run(ctx)
					running.Delete(t.Attempt)
					trySignal(sk.due)
				})
			}
		}
		select {
		case <-ctx.Done():
		case <-sk.due:
		}
	}
}

// soak watches the requests of a module's new version, and decides which version stays.
type soak struct {
	*soaker
	module string
	trial  trial
	rule   errorrate.Soak
	// backends are those of the new version, and restarts has their containers' counts at the start.
	backends []control.Backend
	restarts map[string]int
	// explained has each page's failures as of trial.Discarded.
	explained map[control.Page]errorrate.Counts
	asked     map[control.Page]askedPage
}

type askedPage struct {
	at    time.Time
	fails bool
}

func (s *soak) run(ctx context.Context) {
	if s.trial.Phase == trialChecking { // the host has restarted
		s.reject(ctx, s.describeErrors())
		return
	}
	s.begin(ctx)
	for s.isCurrent() && backoff.Sleep(ctx, soakInterval) {
		if crash, crashed := s.findCrash(ctx); crashed {
			s.reject(ctx, crash)
			return
		}
		history := s.routes.readHistory(ctx, s.backends...)
		s.trial.Result.Seen = history.Total
		if s.act(ctx, history) {
			return
		}
	}
}

func (s *soak) isCurrent() bool { return s.node.trialOf(s.module).Attempt == s.trial.Attempt }

// begin leaves the time since a release job out of the baseline: the job may have broken the previous version.
func (s *soak) begin(ctx context.Context) {
	s.backends = s.routes.changedBackends(s.module, s.releases.get(s.module), s.trial.Previous)
	s.restarts = map[string]int{}
	s.asked = map[control.Page]askedPage{}
	before := s.routes.readHistory(ctx, s.trial.Before...)
	seconds := errorrate.Seconds(before.Seconds)
	if s.trial.JobSeconds > 0 {
		sinceJob := seconds.Last(time.Since(s.trial.Started) + time.Duration(s.trial.JobSeconds+1)*time.Second)
		s.trial.Result.SinceJob = sinceJob.Sum()
		seconds = seconds[:len(seconds)-len(sinceJob)]
	}
	s.rule = errorrate.Soak{
		Length: max(minSoak, time.Duration(s.trial.Seconds*float64(time.Second))),
		Before: errorrate.Baseline(before.Total.Minus(s.trial.Result.SinceJob), seconds),
	}
	if !s.trial.WentBack {
		s.trial.Result.Previous = s.rule.Before
	}
}

// findCrash leaves a first release to the controller, because the host has nothing to return to.
func (s *soak) findCrash(ctx context.Context) (rollbackReason, bool) {
	for _, b := range s.backends {
		c, err := s.engine.Inspect(ctx, b.Container)
		if err != nil {
			continue
		}
		if c.Status == "paused" { // a backup delays its requests
			s.trial.Discarded = time.Now()
		}
		if _, known := s.restarts[b.Container]; !known {
			s.restarts[b.Container] = c.Restarts
		}
		if c.Restarts > s.restarts[b.Container] && s.trial.Previous != nil {
			err := containerRunState(s.engine.WithExitCause(ctx, c)).crashError("the process exited after passing its health check")
			fault := faultOf(err)
			fault.Output = formatLogTail(s.secrets.redactSecrets(b.ID, s.engine.Tail(ctx, b.Container, tailLines)))
			return rollbackReason{Resource: b.ID, Cause: err.Error(), Fault: fault}, true
		}
	}
	return rollbackReason{}, false
}

// act judges the requests so far, and reports whether the soak has ended.
func (s *soak) act(ctx context.Context, history control.History) (ended bool) {
	seconds := errorrate.Seconds(history.Seconds).Last(time.Since(s.trial.Discarded))
	elapsed := time.Since(s.trial.Switched)
	isOverdue := elapsed >= s.rule.Length+errorrate.MaxProlongation
	decision := s.rule.Judge(seconds, history.Waiting, elapsed)
	switch {
	case decision == errorrate.Continue:
		return false
	case decision == errorrate.Pass:
		if seen := s.trial.Result.Seen; seen.MostFail() || (seen.Failed() > 0 && s.rule.Before.MostFail()) {
			s.trial.Result.Verdict = errorrate.Shared
		}
	case s.previousFailsThePages(ctx, seconds.Sum(), history.Failing):
		s.trial.Result.Verdict = errorrate.Shared
		s.trial.Discarded = time.Now()
		if elapsed < s.rule.Length {
			return false
		}
	case decision == errorrate.Prolong:
		return false
	case s.trial.WentBack:
		if !isOverdue {
			return false
		}
		s.trial.Result.Verdict = errorrate.Returned
	case !seconds.Sum().MostFail() && s.mayHaveConvertedData(ctx):
		if elapsed < s.rule.Length {
			return false
		}
		s.trial.Result.Verdict = errorrate.Converted
	default:
		s.trial.Result.Seen = seconds.Sum()
		return s.tryPreviousVersion(ctx)
	}
	s.decide()
	return true
}

// previousFailsThePages reports whether the previous version fails the pages that account for the failures.
func (s *soak) previousFailsThePages(ctx context.Context, seen errorrate.Counts, failing []control.FailingPage) bool {
	counts := map[control.Page]errorrate.Counts{}
	timeout := s.waits.ProbeTimeout
	for _, f := range failing {
		counts[f.Page] = counts[f.Page].Plus(errorrate.Counts{Requests: f.Errors + f.Slow, Errors: f.Errors, Slow: f.Slow})
		timeout = max(timeout, min(f.SlowLimit, previousTimeout))
	}
	pages := slices.DeleteFunc(slices.Collect(maps.Keys(counts)), func(page control.Page) bool {
		return counts[page].Requests <= 1 || counts[page] == s.explained[page] // a single request may not be safe to repeat
	})
	s.askPrevious(ctx, pages, timeout)
	var shared errorrate.Counts
	for _, page := range pages {
		if s.asked[page].fails {
			shared = shared.Plus(counts[page].Minus(s.explained[page]))
		}
	}
	if !s.rule.Explains(seen, shared) {
		return false
	}
	s.explained = counts
	return true
}

// askPrevious asks the previous version for those pages whose answers are older than a few seconds. After a release job, a page that
// has been popular does not count, because the job may have broken it.
func (s *soak) askPrevious(ctx context.Context, pages []control.Page, timeout time.Duration) {
	due := slices.DeleteFunc(slices.Clone(pages), func(page control.Page) bool { return time.Since(s.asked[page].at) < askAgainAfter })
	if len(due) == 0 {
		return
	}
	fails := map[control.Page]bool{}
	for _, b := range s.trial.Before {
		if !isServing(b) || b.CopyOf != "" {
			continue
		}
		open := slices.Clone(due)
		if s.trial.JobSeconds > 0 {
			popular := s.routes.listPages(ctx, b, b)
			open = slices.DeleteFunc(open, func(page control.Page) bool { return slices.Contains(popular, page) })
		}
		answers := ask.All(ctx, b, open, timeout)
		for _, page := range open {
			answer, asked := answers.To(page)
			fails[page] = fails[page] || (asked && answer.Fails())
		}
	}
	for _, page := range due {
		s.asked[page] = askedPage{at: time.Now(), fails: fails[page]}
	}
}

// mayHaveConvertedData reports whether the new version has a writable mount. A rollback is then the greater risk.
func (s *soak) mayHaveConvertedData(ctx context.Context) bool {
	disposable := map[string]bool{}
	for _, released := range s.releases.get(s.module).Resources {
		for _, m := range released.Resource.Mounts {
			disposable[m.Target] = m.Disposable
		}
	}
	isData := func(m engine.Mount) bool { return m.Writable && !disposable[m.Target] }
	return slices.ContainsFunc(s.listModuleContainers(ctx, s.module).containers, func(c engine.Container) bool {
		return !c.IsJob() && slices.ContainsFunc(c.Mounts, isData)
	})
}

// decide stores the result, and has the module's runner remove the other version.
func (s *soak) decide() {
	s.save(trialDecided)
	s.runners.Request(s.module)
}

func (s *soak) save(phase trialPhase) {
	s.trial.Phase = phase
	s.node.updateTrial(s.module, s.trial.Attempt, func(t *trial) { *t = s.trial })
}
