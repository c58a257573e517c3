// Package deploy measures mesh deploy on two meshes that run side by side: one of this checkout, and one of a release.
package deploy

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

func BenchmarkDeploy(b *testing.B) {
	baseline, current := installRelease(b, testenv.Version3), installCurrent(b)
	b.Run("EditedPage", func(b *testing.B) { benchmarkEditedPage(b, baseline, current, map[string]float64{firstResponse: 0.5}) })
	b.Run("TwentyModules", func(b *testing.B) { benchmarkTwentyModules(b, baseline, current) })
}

// Phases that begin with the start of mesh deploy.
const (
	firstResponse = "first-response" // with the new page
	wholeCommand  = "command"
)

// timings holds the samples of each phase.
type timings map[string][]time.Duration

func (t timings) add(phase string, from, to time.Time) { t[phase] = append(t[phase], to.Sub(from)) }

func (t timings) medianSeconds(phase string) float64 {
	return slices.Sorted(slices.Values(t[phase]))[len(t[phase])/2].Seconds()
}

// benchmarkEditedPage alternates between the meshes, so that other load on the machine affects both alike. The targets
// are ratios, by phase.
func benchmarkEditedPage(b *testing.B, baseline, current *mesh, targets map[string]float64) map[*mesh]timings {
	const site, rounds = "page", 11
	measured := map[*mesh]timings{baseline: {}, current: {}}
	for m := range measured {
		m.editPage(b, site)
		must(b, <-m.start("launch", site))
	}
	for b.Loop() {
		for range rounds {
			baseline.timeDeploy(b, site, measured[baseline])
			current.timeDeploy(b, site, measured[current])
		}
	}
	for m, t := range measured {
		for phase := range t {
			b.ReportMetric(1000*t.medianSeconds(phase), "ms-"+phase+"-"+m.version)
		}
	}
	b.Logf("%s: %s\n%s: %s", baseline.version, measured[baseline], current.version, measured[current])
	for phase, target := range targets {
		reportRatio(b, phase, baseline, measured[current].medianSeconds(phase)/measured[baseline].medianSeconds(phase), target)
	}
	return measured
}

// BenchmarkAskedRelease compares with the last release that did not ask a new version before the switch.
func BenchmarkAskedRelease(b *testing.B) {
	const target = 0.2 // seconds
	baseline, current := installRelease(b, testenv.Version6), installCurrent(b)
	measured := benchmarkEditedPage(b, baseline, current, nil)
	delay := measured[current].medianSeconds(firstResponse) - measured[baseline].medianSeconds(firstResponse)
	b.ReportMetric(1000*delay, "ms-later-than-"+baseline.version)
	if delay > target {
		b.Errorf("the first response is %.2f s later than with %s, want at most %.1f s", delay, baseline.version, target)
	}
}

// BenchmarkEditedPage compares with the last release that waited for the static server's uptime.
func BenchmarkEditedPage(b *testing.B) {
	benchmarkEditedPage(b, installRelease(b, testenv.Version5), installCurrent(b), map[string]float64{firstResponse: 1, wholeCommand: 0.65})
}

func (t timings) String() string {
	var phases []string
	for _, phase := range slices.Sorted(maps.Keys(t)) {
		phases = append(phases, fmt.Sprintf("%s %.0f ms", phase, 1000*t.medianSeconds(phase)))
	}
	return strings.Join(phases, ", ")
}

func (m *mesh) editPage(b *testing.B, site string) (page string) {
	page = rand.Text()
	m.writeFile(b, site, "index.html", page)
	return page
}

// timeDeploy edits and deploys a site. The phases come from the timestamps of the build and the container.
func (m *mesh) timeDeploy(b *testing.B, site string, t timings) {
	page, start := m.editPage(b, site), time.Now()
	done := m.start("deploy", site)
	for len(done) == 0 && m.get(b, site) != page {
		time.Sleep(10 * time.Millisecond) // the resolution of the measurement
	}
	served := time.Now()
	must(b, <-done)
	t.add(wholeCommand, start, time.Now())
	t.add(firstResponse, start, served)
	m.wantPage(b, site, page)

	var list struct{ Builds []api.Build }
	must(b, json.Unmarshal([]byte(m.run(b, "builds", "-o", "json")), &list))
	var container struct{ Created time.Time }
	inspected, err := output(m.docker("inspect", "--format", "{{json .}}", "mesh."+m.node()+"."+site+".server"))
	must(b, err)
	must(b, json.Unmarshal([]byte(inspected), &container))
	var node struct{ Node api.Node }
	must(b, json.Unmarshal([]byte(m.run(b, "node", "show", m.node(), "-o", "json")), &node))
	build := list.Builds[0]
	t.add("1-upload", start, build.Requested)
	t.add("2-build", build.Requested, build.Ended)
	t.add("3-release", build.Ended, node.Node.PushedAt)
	t.add("4-pull", node.Node.PushedAt, container.Created)
	t.add("5-start", container.Created, served)
}

func (m *mesh) wantPage(b *testing.B, site, want string) {
	if got := m.get(b, site); got != want {
		b.Fatalf("%s of %s: page after the deploy = %q, want %q", site, m.version, got, want)
	}
}
