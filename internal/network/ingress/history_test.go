package ingress

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

// trackContainer makes a container the only backend, and returns its account.
func trackContainer(s *statistics, container string) *account {
	b := newBackend(control.Backend{ID: shopID, Container: container, Routes: []control.Route{{Host: shop}}}, defaultTimeouts)
	s.track([]*backend{b})
	return b.accounts[routeKey{Host: shop}]
}

func recordRequest(a *account, o observation) {
	a.record(observation{Outcome: outcomeSent}, time.Now())
	a.record(o, time.Now())
}

func TestHistoryOutlastsHoldRestartAndRemoval(t *testing.T) {
	t.Parallel()
	const lifetime = time.Second
	n := startMesh(t, 1, func(c *Config) { c.timeouts.history = lifetime })[0]
	n.run("v1", scripted)
	n.get("/")
	check(t, n.Hold(t.Context(), shopID))
	time.Sleep(lifetime)
	n.run("v1", scripted)
	n.get("/")
	check(t, n.Remove(t.Context(), shopID))
	expectTotal(t, n, n, "v1", control.Counts{Requests: 2, Found: 2})
	n.awaitTotal("v1", control.Counts{})
}

func TestOnlyTheNewestUnusedHistoriesAreRetained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStatistics(defaultTimeouts)
		for i := range maxUnused + 2 {
			recordRequest(trackContainer(s, fmt.Sprint(i)), observation{Outcome: outcomeFound})
			time.Sleep(time.Second)
		}
		expect(t, "requests of the oldest", s.readHistory("0").Total.Requests, 0)
		expect(t, "requests of the next", s.readHistory("1").Total.Requests, 1)
		time.Sleep(time.Hour)
		trackContainer(s, "last")
		expect(t, "histories after an hour", len(s.containers.entries), 2)
	})
}

func TestSecondsEndWithTheCurrentOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStatistics(defaultTimeouts)
		a := trackContainer(s, "v1")
		recordRequest(a, observation{Outcome: outcomeFound})
		time.Sleep(2 * time.Second)
		a.record(observation{Outcome: outcomeCut}, time.Now())
		time.Sleep(time.Second)
		expect(t, "seconds", fmt.Sprint(s.readHistory("v1").Seconds), fmt.Sprint([]control.Counts{{Requests: 1}, {}, {Errors: 1}, {}}))
		expect(t, "recent", s.readLoads()["v1"].Recent, control.Counts{Requests: 1, Errors: 1})
		time.Sleep(recentSeconds * time.Second)
		expect(t, "loads of an idle container", len(s.readLoads()), 0)

		for range 2 * control.HistorySeconds {
			time.Sleep(time.Second)
			recordRequest(a, observation{Outcome: outcomeFound})
		}
		expect(t, "length", len(s.readHistory("v1").Seconds), control.HistorySeconds)
		time.Sleep(control.HistorySeconds * time.Second)
		expect(t, "length after a pause", len(s.readHistory("v1").Seconds), 0)
	})
}

func TestOutageNeedsAMinuteOfMostlyFailures(t *testing.T) {
	for name, c := range map[string]struct {
		outcomes []outcome // repeated
		requests int
		interval time.Duration
		want     int64 // failures
	}{
		"errors":               {[]outcome{outcomeError}, 70, time.Second, 70},
		"rare slow requests":   {[]outcome{outcomeSlow}, 10, time.Minute, 10},
		"lost pages":           {[]outcome{outcomeNotFound}, 70, time.Second, 70},
		"less than a minute":   {[]outcome{outcomeError}, 50, time.Second, 0},
		"nine failures":        {[]outcome{outcomeError}, 9, time.Minute, 0},
		"a third of requests":  {[]outcome{outcomeFound, outcomeError, outcomeNeutral}, 200, time.Second, 0},
		"only a client's 4xxs": {[]outcome{outcomeNeutral}, 200, time.Second, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStatistics(defaultTimeouts)
				recordRequest(trackContainer(s, "v1"), observation{Outcome: outcomeFound, Path: "/"})
				a := trackContainer(s, "v2")
				for i := range c.requests {
					a.record(observation{Outcome: outcomeSent}, time.Now())
					time.Sleep(c.interval)
					a.record(observation{Outcome: c.outcomes[i%len(c.outcomes)], Path: "/"}, time.Now())
				}
				expect(t, "failures in the outage", s.readLoads()["v2"].Outage.Failed(), c.want)
			})
		})
	}
}

func TestOutageOutlastsAPauseAndEndsWithSuccess(t *testing.T) {
	t.Parallel()
	const second = 20 * time.Millisecond
	eachPath(t, func(t *testing.T, front, back *node) {
		back.run("v1", scripted)
		hasOutage := func() bool { return back.loads()["v1"].Outage.MostFail() }
		eventually(t, "an outage", func() bool {
			front.get("/status-500")
			return hasOutage()
		})
		front.awaitReports()
		time.Sleep(2 * outageWindow * second)
		expect(t, "outage after a pause", hasOutage(), true)
		front.getMany(1, "/")
		expect(t, "outage after a success", hasOutage(), false)
	}, func(c *Config) { c.timeouts.second = second })
}
