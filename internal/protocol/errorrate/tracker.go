package errorrate

import (
	"maps"
	"slices"
	"time"
)

// SampleInterval is how often the host reads the ingress's counters while there are requests.
const SampleInterval = 500 * time.Millisecond

// maxEarlySamples bounds the samples of a container whose update has not ended.
const maxEarlySamples = 1200

// Tracker attributes the containers' requests to the versions of their modules. The zero value is ready. It is not safe for
// concurrent use.
type Tracker struct {
	versions map[string]*version // by module
	series   map[string]*series  // by container
	early    map[string][]Sample // by container; it serves, but its update has not ended
}

// Version describes the version of a module that a host has applied.
type Version struct {
	ID         string
	Generation int64
	// Containers maps each container with routes to a name that its copies and successors share.
	Containers map[string]string
}

type version struct {
	Version
	started time.Time
	series  map[string]*series // by the names in Containers
	// baseline holds the counts of the last version that worked, by the same names. It is nil if there was no such version.
	baseline map[string]Counts
}

// Add records a container's requests.
func (t *Tracker) Add(container string, sample Sample) {
	if s := t.series[container]; s != nil {
		s.add(sample)
		return
	}
	if t.early == nil {
		t.early = map[string][]Sample{}
	}
	samples := t.early[container]
	t.early[container] = append(samples[max(0, len(samples)-maxEarlySamples):], sample)
}

// DropUnless discards the requests of the containers that have gone before their update ended.
func (t *Tracker) DropUnless(exists func(container string) bool) {
	maps.DeleteFunc(t.early, func(container string, _ []Sample) bool { return !exists(container) })
}

// SetVersion records what a module runs after an update. A version without containers removes the module.
func (t *Tracker) SetVersion(module string, v Version, now time.Time) {
	if t.versions == nil {
		t.versions = map[string]*version{}
		t.series = map[string]*series{}
	}
	current := t.versions[module]
	if current != nil {
		for container := range current.Containers {
			delete(t.series, container)
		}
	}
	if len(v.Containers) == 0 {
		delete(t.versions, module)
		return
	}
	if current == nil || current.ID != v.ID {
		current = &version{Version: v, started: now, series: map[string]*series{}, baseline: current.baselineOfSuccessor(now)}
		t.versions[module] = current
	}
	current.Containers = v.Containers
	for container, name := range v.Containers {
		if current.series[name] == nil {
			current.series[name] = &series{}
		}
		t.series[container] = current.series[name]
	}
	t.addEarlySamples(v.Containers)
}

func (t *Tracker) addEarlySamples(containers map[string]string) {
	type entry struct {
		container string
		Sample
	}
	var all []entry
	for container := range containers {
		for _, sample := range t.early[container] {
			all = append(all, entry{container, sample})
		}
		delete(t.early, container)
	}
	slices.SortFunc(all, func(a, b entry) int { return a.To.Compare(b.To) })
	for _, e := range all {
		t.series[e.container].add(e.Sample)
	}
}

// baselineOfSuccessor returns the counts with which to compare the next version. A host does not learn whether a release has
// succeeded, so it skips a version that had no request, or that was replaced soon and looked worse than its own predecessor.
func (v *version) baselineOfSuccessor(now time.Time) map[string]Counts {
	if v == nil {
		return nil
	}
	baseline := map[string]Counts{}
	for name, s := range v.series {
		before := v.baseline[name]
		suspect := v.baseline != nil && now.Sub(v.started) < historyLength && isWorse(s.total, before)
		if suspect || s.total.Requests == 0 {
			baseline[name] = before
		} else {
			baseline[name] = s.history()
		}
	}
	return baseline
}

// Statuses returns the status of each module.
func (t *Tracker) Statuses(now time.Time) map[string]Status {
	all := make(map[string]Status, len(t.versions))
	for module, v := range t.versions {
		all[module] = v.status(now)
	}
	return all
}

func (v *version) status(now time.Time) Status {
	status := Status{Generation: v.Generation}
	var seen, previous Counts
	for _, name := range slices.Sorted(maps.Keys(v.series)) {
		s := v.series[name]
		before, compared := v.baseline[name]
		seen = seen.Plus(s.total)
		previous = previous.Plus(before)
		status.Recent = status.Recent.Plus(s.since(now.Add(-recentLength)))
		status.Outage = status.Outage.Plus(s.currentOutage())
		if !compared || status.Verdict == Worse {
			continue
		}
		if verdict := s.judge(before); verdict != "" {
			status.Verdict = verdict
			status.Seen = s.total
			status.Previous = before
		}
	}
	if status.Verdict == "" {
		status.Seen = seen
		status.Previous = previous
	}
	return status
}
