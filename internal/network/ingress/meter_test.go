package ingress

import (
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

const slowLimit = 400 * time.Millisecond

// soonSlow also keeps every container in its first minute.
func soonSlow(c *Config) {
	c.timeouts.slow = slowLimit
	c.timeouts.second = time.Hour
}

// sleepFor returns a slow application.
func sleepFor(d time.Duration) http.HandlerFunc {
	return func(http.ResponseWriter, *http.Request) { time.Sleep(d) }
}

// limitOf returns the slow limit for a path of shop.
func (n *node) limitOf(path string) time.Duration {
	return n.server.inputs.current.Load().routes.match(shop, path).local[0].account.slowLimit(path)
}

// getMany sends concurrent requests.
func (n *node) getMany(count int, path string) {
	var requests sync.WaitGroup
	for range count {
		requests.Go(func() { n.get(path) })
	}
	requests.Wait()
	n.awaitReports()
}

func TestWaitingRequestIsSlowOnce(t *testing.T) {
	t.Parallel()
	eachPath(t, func(t *testing.T, front, back *node) {
		for _, protocol := range []string{"http", "h2c"} {
			fail := make(chan struct{})
			back.run(protocol, func(w http.ResponseWriter, r *http.Request) {
				select {
				case <-fail:
					w.WriteHeader(http.StatusInternalServerError)
				case <-r.Context().Done():
				}
			}, control.Route{Host: shop, Protocol: protocol})
			leave := front.open("/")
			front.open("/")
			want := control.Counts{Requests: 2, Slow: 2}
			back.awaitTotal(protocol, want)
			leave()
			close(fail)
			expectTotal(t, front, back, protocol, want)
		}
	}, soonSlow)
}

func TestClientThatLeavesAfterAQuarterOfTheLimitIsSlow(t *testing.T) {
	t.Parallel()
	const limit = 4 * time.Second
	eachPath(t, func(t *testing.T, front, back *node) {
		back.run("v1", scripted)
		leave := front.open("/hang")
		back.awaitWaiting("v1", 1)
		time.Sleep(limit / 3) // the client's timeout
		leave()
		expectTotal(t, front, back, "v1", control.Counts{Requests: 1, Slow: 1})
	}, func(c *Config) { c.timeouts.slow = limit })
}

func TestStreamsWebSocketsAndUploadsAreNotSlow(t *testing.T) {
	t.Parallel()
	eachPath(t, func(t *testing.T, front, back *node) {
		back.run("v1", func(w http.ResponseWriter, r *http.Request) {
			if r.Header["Upgrade"] != nil {
				echoWebSocket(w, r)
			} else {
				scripted(w, r)
			}
		})
		leave := front.open("/stream")
		ping := openWebSocket(front, shop)
		body, upload := io.Pipe()
		time.AfterFunc(2*slowLimit, func() { upload.Close() })
		expect(t, "upload", summary(front.client(true).RoundTrip(must(http.NewRequest(http.MethodPost, shopURL, body)))), "200")
		ping()
		leave()
		expectTotal(t, front, back, "v1", control.Counts{Requests: 3, Found: 3})
	}, soonSlow)
}

func TestKnownLongPollIsNotSlow(t *testing.T) {
	t.Parallel()
	eachPath(t, func(t *testing.T, front, back *node) {
		back.run("v1", scripted)
		for range 20 {
			front.get("/")
		}
		front.get("/sleep-600ms?since=1")
		expectTotal(t, front, back, "v1", control.Counts{Requests: 21, Slow: 1, Found: 21})
		back.run("v2", scripted)
		front.get("/sleep-600ms?since=2")
		expectTotal(t, front, back, "v2", control.Counts{Requests: 1, Found: 1})
		if limit := back.limitOf("/"); limit >= 3*600*time.Millisecond {
			t.Errorf("limit of another path = %s, want less than the long poll's", limit)
		}
	}, soonSlow)
}

func TestLongWaitRaisesTheLimitLess(t *testing.T) {
	t.Parallel()
	for wait, want := range map[time.Duration]time.Duration{5 * time.Second: 30 * time.Second, 50 * time.Second: 100 * time.Second} {
		var profile routeProfile
		profile.addAnswer(observation{Path: "/", Wait: wait}, 1, true, time.Now())
		if limit := profile.toleratedWait("/"); limit < want || limit > want*3/2 { // the usual wait is rounded up
			t.Errorf("limit after a wait of %s = %s, want about %s", wait, limit, want)
		}
	}
}

func TestUsualWaitRaisesTheLimit(t *testing.T) {
	t.Parallel()
	eachPath(t, func(t *testing.T, front, back *node) {
		back.run("v1", sleepFor(slowLimit/2))
		front.getMany(5, "/")
		back.run("v2", sleepFor(2*slowLimit))
		front.get("/other")
		expectTotal(t, front, back, "v2", control.Counts{Requests: 1, Found: 1})
	}, soonSlow)
}

func TestNewContainerChangesNoLimitInItsFirstMinute(t *testing.T) {
	t.Parallel()
	const second = 50 * time.Millisecond
	eachPath(t, func(t *testing.T, front, back *node) {
		back.run("v1", scripted)
		front.getMany(1, "/")
		before := back.limitOf("/")
		back.run("v2", sleepFor(slowLimit))
		front.getMany(5, "/")
		expect(t, "limit in the first minute", back.limitOf("/"), before)

		time.Sleep(newSeconds * second) // the first minute, shortened
		front.getMany(5, "/")
		if limit := back.limitOf("/other"); limit < usualWaitFactor*slowLimit {
			t.Errorf("limit after the first minute = %s, want at least %s", limit, usualWaitFactor*slowLimit)
		}
	}, soonSlow, func(c *Config) { c.timeouts.second = second })
}
