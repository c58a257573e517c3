package lab

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/schema"
)

// soakRow is a module whose first version works, with the next version and the result of its release.
type soakRow struct {
	name          string
	fault         string              // of the next version; see testdata/faulty
	edit          func(server object) // changes both versions
	volume        bool
	database      bool
	renamesColumn bool // in a release job
	remote        bool // it runs on m2, and its visitors use only the other ingresses

	traffic traffic
	// before runs once the visitors have started, and during once they have seen the next version.
	before, during func(*soakRun)

	// rolledBackAt is the number of replicas that have got the next version when it is rolled back, or 0 if it stays.
	rolledBackAt int
	message      string // a regular expression
	// maxFailed limits the failed requests that are not excused.
	maxFailed int
	excuses   func(visitResult) bool
}

const (
	worseForVisitors = `\d+ of \d+ requests failed, against 0 of \d+ with the previous version`
	noneFailed       = `0 of \d+ requests failed`
	bothFail         = `\d+ of \d+ requests failed.*it was not rolled back, because the previous version fails too`
	someRequests     = `\d+ of \d+ requests failed`
)

func worseWhenAsked(answer string) string {
	return `GET \S+\.example\.org/ still gives ` + answer + `, against 200 from the previous version`
}

// soakRows returns all rows. The slowest are first, because only a few run at a time.
func soakRows() []soakRow {
	return slices.Concat(rowsThatVisitorsReveal(), rowsThatStay(), rowsThatNoVisitorSees())
}

func rowsThatVisitorsReveal() []soakRow {
	withH2C := func(server object) { server["routes"].([]object)[0]["protocol"] = schema.ProtocolH2C }
	return []soakRow{
		{
			name: "post-quiet", fault: "post", traffic: traffic{2 * time.Second, []visit{postForm}},
			rolledBackAt: 1, message: worseForVisitors, maxFailed: 15,
		},
		{
			name: "post-last-node", database: true, traffic: twentyASecond(postForm), before: failOnLastNode(http.MethodPost),
			rolledBackAt: 3, message: worseForVisitors, maxFailed: 100,
		},
		{
			name: "post", fault: "post", traffic: twentyASecond(postForm), before: (*soakRun).openStreams,
			rolledBackAt: 1, message: worseForVisitors, maxFailed: 100,
		},
		{
			name: "post-remote", fault: "post", remote: true, traffic: twentyASecond(postForm),
			rolledBackAt: 1, message: worseForVisitors, maxFailed: 100,
		},
		{
			name: "grpc", fault: "grpc", edit: withH2C, traffic: twentyASecond(callGRPC),
			rolledBackAt: 1, message: worseForVisitors, maxFailed: 100,
		},
	}
}

func rowsThatNoVisitorSees() []soakRow {
	accept404 := func(server object) {
		health := server["health"].(object)
		health["path"] = "/"
		health["status"] = []int{http.StatusOK, http.StatusNotFound}
	}
	rows := []soakRow{
		{name: "last-node", database: true, before: failOnLastNode(http.MethodGet), rolledBackAt: 3, message: worseWhenAsked("500")},
		{name: "all-404-accepted", fault: "404", edit: accept404, rolledBackAt: 1, message: worseWhenAsked("404")},
		{
			name: "popular-page", fault: "one page", before: func(r *soakRun) { r.makePopular([]visit{{http.MethodGet, "/page/0"}}) },
			rolledBackAt: 1, message: "a page that visitors request still gives 500",
		},
	}
	for _, c := range []struct{ fault, answer string }{{"500", "500"}, {"hang", "no answer"}, {"cut", "200 with a body that is cut off"}, {"404", "404"}} {
		quiet := soakRow{name: "all-" + c.fault, fault: c.fault, rolledBackAt: 1, message: worseWhenAsked(c.answer)}
		busy := quiet
		busy.name += "-busy"
		busy.traffic = twentyASecond(getHome)
		withVolume := busy
		withVolume.name += "-volume"
		withVolume.volume = true
		rows = append(rows, quiet, busy, withVolume)
	}
	return rows
}

func rowsThatStay() []soakRow {
	pages := []visit{getHome}
	for i := range 9 {
		pages = append(pages, visit{http.MethodGet, fmt.Sprint("/page/", i)}, visit{http.MethodGet, fmt.Sprint("/assets/", i)})
	}
	isOldName := func(r visitResult) bool {
		return r.status == http.StatusNotFound && (r.path == "/page/0" || strings.HasPrefix(r.path, "/assets/"))
	}
	isFromDatabase := func(r visitResult) bool { return r.header.Get("Cause") == "database" }
	isFromApplication := func(r visitResult) bool { return r.version() != "" }
	return []soakRow{
		{name: "good", message: "no request was seen"},
		{name: "warm-up", fault: "warm-up", traffic: twentyASecond(getHome), message: noneFailed},
		{
			name: "outage", database: true, traffic: twentyASecond(getHome), during: (*soakRun).interruptDatabase,
			message: bothFail, excuses: isFromDatabase,
		},
		{
			name: "outage-post", database: true, traffic: twentyASecond(postForm), during: (*soakRun).interruptDatabase,
			message: bothFail, excuses: isFromDatabase,
		},
		{
			name: "broken-url", traffic: twentyASecond(getHome), during: func(r *soakRun) { r.add(traffic{100 * time.Millisecond, []visit{getBroken}}) },
			message: bothFail, excuses: func(r visitResult) bool { return r.visit == getBroken },
		},
		{
			name: "partial-fix", fault: "45%", database: true, traffic: twentyASecond(getHome), before: (*soakRun).overloadDatabase,
			message: bothFail, excuses: isFromApplication,
		},
		{
			name: "job", fault: "warm-up", database: true, renamesColumn: true, traffic: twentyASecond(postForm),
			message: someRequests + `; on m\d, the previous version failed \d+ requests after the release job`, excuses: isFromDatabase,
		},
		{
			name: "job-post", fault: "post warm-up", database: true, renamesColumn: true, traffic: twentyASecond(postForm),
			message: someRequests, excuses: isFromApplication,
		},
		{
			name: "new-names", fault: "renamed", traffic: twentyASecond(pages...), before: func(r *soakRun) { r.makePopular(pages) },
			message: noneFailed, excuses: isOldName,
		},
	}
}

func failOnLastNode(method string) func(*soakRun) {
	return func(r *soakRun) { r.db.lastNodeFails.Store(method) }
}

func (r *soakRun) interruptDatabase() {
	r.db.isDown.Store(true)
	time.AfterFunc(5*time.Second, func() { r.db.isDown.Store(false) })
}

func (r *soakRun) overloadDatabase() {
	time.Sleep(7 * time.Second) // good requests, with which the fix must not be compared
	r.db.isOverloaded.Store(true)
	time.Sleep(3 * time.Second) // the incident precedes the release
}
