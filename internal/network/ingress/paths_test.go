package ingress

import (
	"fmt"
	"net/http"
	"net/netip"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

func behindProxy(c *Config) { c.TrustedProxies = loopback }

// requestFrom sends a request from each of a number of addresses, to an ingress that trusts X-Forwarded-For.
func (n *node) requestFrom(addresses int, request string, lines ...string) {
	for i := range addresses {
		conn := n.dial(true)
		send(conn, request, shop, append(lines, fmt.Sprint("X-Forwarded-For: 192.0.2.", i+1))...)
		conn.Close()
	}
}

func popularPaths(h control.History) string {
	var paths []string
	for _, page := range h.Popular {
		paths = append(paths, page.Path)
	}
	return strings.Join(paths, " ")
}

// requestUnsafely sends the requests that must not be repeated, each from three addresses.
func (n *node) requestUnsafely(path string) {
	n.requestFrom(3, "POST "+path)
	n.requestFrom(3, "HEAD "+path, "Connection: close")
	n.requestFrom(3, "GET "+path+"?token=1")
	n.requestFrom(3, "GET "+path, "Cookie: a=b")
	n.requestFrom(3, "GET "+path, "Authorization: Bearer token")
	n.requestFrom(3, "GET "+path, "Connection: Upgrade", "Upgrade: websocket")
	n.requestFrom(3, "GET /"+strings.Repeat("x", maxCountedPath)+path)
}

func TestPopularPagesArePublicAndOutlastTheirContainer(t *testing.T) {
	t.Parallel()
	eachPath(t, func(t *testing.T, front, back *node) {
		routes := []control.Route{{Host: shop}, {Host: shop, Path: "/blog", StripPath: true}}
		back.run("v1", scripted, routes...)
		front.requestFrom(3, "GET /")
		front.requestFrom(4, "GET /blog/a%2Fb")
		for range 3 {
			front.requestFrom(2, "GET /cron.php")
		}
		front.requestFrom(3, "GET /events")
		front.requestFrom(3, "GET /download")
		front.requestFrom(3, "GET /status-302")
		front.requestUnsafely("/private")
		front.awaitReports()
		back.run("v2", scripted, routes...)
		expect(t, "popular pages", fmt.Sprint(back.history("v2").Popular), "[{shop.test /blog/a%2Fb} {shop.test /}]")

		for i := range listedPages {
			front.requestFrom(5, fmt.Sprint("GET /", i))
		}
		front.awaitReports()
		expect(t, "the ten most popular", popularPaths(back.history("v2")), "/0 /1 /2 /3 /4 /5 /6 /7 /8 /9")
	}, behindProxy, neverSlow)
}

func TestCredentialsThatTheIngressRemovesStillExcludeAPage(t *testing.T) {
	t.Parallel()
	eachPath(t, func(t *testing.T, front, back *node) {
		back.run("v1", scripted, adminRoutes()...)
		front.sendPassword(adminPassword)
		for _, path := range []string{"/", "/admin", "/admin/status-500"} {
			front.requestFrom(3, "GET "+path, "Authorization: "+login("admin", adminPassword))
		}
		expectTotal(t, front, back, "v1", control.Counts{Requests: 9, Errors: 3, Found: 6})
		h := back.history("v1")
		expect(t, "pages", fmt.Sprint(h.Popular, h.Failing), "[] []")
	}, behindProxy, neverSlow)
}

func TestHeadersOfASignInModuleExcludeAPage(t *testing.T) {
	t.Parallel()
	eachPath(t, func(t *testing.T, front, back *node) {
		_, signIn := startApp(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Auth-Request-Email", "anna@example.org")
		}, control.Route{Host: signInHost})
		signIn.ID = "login/server"
		signIn.Container = "login"
		check(t, back.Set(t.Context(), signIn))
		back.run("v1", scripted, protectedRoutes(staffAuth)...)
		front.sendRoutes(protectedRoutes(staffAuth)...)
		back.sendRoutes(protectedRoutes(staffAuth)...)
		front.requestFrom(3, "GET /admin")
		front.requestFrom(3, "GET /open")
		expectTotal(t, front, back, "v1", control.Counts{Requests: 6, Found: 6})
		expect(t, "popular pages", popularPaths(back.history("v1")), "/open")
		expect(t, "popular pages of the sign-in module", popularPaths(back.history("login")), "")
	}, behindProxy, neverSlow)
}

func TestFailingPagesBelongToTheirContainer(t *testing.T) {
	t.Parallel()
	eachPath(t, func(t *testing.T, front, back *node) {
		back.run("v1", scripted)
		front.requestFrom(3, "GET /status-500")
		front.requestFrom(2, "GET /cut-200")
		front.requestFrom(1, "GET /sleep-600ms")
		front.requestUnsafely("/status-503")
		front.awaitReports()
		back.run("v2", scripted)
		var failing []string
		for _, f := range back.history("v1").Failing {
			failing = append(failing, fmt.Sprint(f.Page, f.Errors, f.Slow))
			expect(t, "has the route's slow limit", f.SlowLimit >= slowLimit, true)
		}
		expect(t, "failing pages", fmt.Sprint(failing), "[{shop.test /status-500} 3 0 {shop.test /cut-200} 2 0 {shop.test /sleep-600ms} 0 1]")
		expect(t, "failing pages of the successor", len(back.history("v2").Failing), 0)
	}, soonSlow)
}

func recordViews(a *account, path string, addresses int) {
	for i := range addresses {
		recordRequest(a, observation{Outcome: outcomeFound, Path: path, IsPage: true, Viewer: netip.AddrFrom4([4]byte{192, 0, 2, byte(i)})})
	}
}

func liveHeap() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestMillionPathsUseBoundedMemoryAndDisplaceNoPage(t *testing.T) {
	const maxGrowth = 1 << 20
	s := newStatistics(defaultTimeouts)
	a := trackContainer(s, "v1")
	for i := range listedPages {
		recordViews(a, fmt.Sprint("/", i), 3)
		recordRequest(a, observation{Outcome: outcomeError, Path: "/broken", IsPage: true})
	}
	before := liveHeap()
	prefix := "/" + strings.Repeat("x", 200)
	for i := range 1_000_000 {
		path := prefix + strconv.Itoa(i)
		recordViews(a, path, 1)
		recordRequest(a, observation{Outcome: outcomeError, Path: path, IsPage: true})
	}
	if growth := liveHeap() - before; growth > maxGrowth {
		t.Errorf("the heap grew by %d bytes, want at most %d", growth, maxGrowth)
	}
	h := s.readHistory("v1")
	expect(t, "popular pages", popularPaths(h), "/0 /1 /2 /3 /4 /5 /6 /7 /8 /9")
	expect(t, "worst page", h.Failing[0].Path, "/broken")
}

func TestFormerlyPopularPageGivesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStatistics(defaultTimeouts)
		a := trackContainer(s, "v1")
		recordViews(a, "/old", 200)
		time.Sleep(7 * 24 * time.Hour) // on the fake clock, for the views to decay
		recordViews(a, "/new", 3)
		expect(t, "popular pages", popularPaths(s.readHistory("v1")), "/new /old")
	})
}
