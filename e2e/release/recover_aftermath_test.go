//go:build packages

package release

import (
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// requestLog stores a text for each request that a server of the test has received.
type requestLog struct {
	mu       sync.Mutex
	bySender map[string]string
}

func (l *requestLog) add(r *http.Request, text string) {
	sender, _, _ := net.SplitHostPort(r.RemoteAddr)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bySender == nil {
		l.bySender = map[string]string{}
	}
	l.bySender[sender] += text + "\n"
}

func (l *requestLog) from(address string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bySender[address]
}

func (l *requestLog) await(sender machine, text string) {
	sender.t.Helper()
	received := func() string { return l.from(sender.Address) }
	testenv.Eventually(sender.t, 2*time.Minute, text, func() bool { return strings.Contains(received(), text) }, received)
}

// receiveAlerts returns the URL of a webhook on the machine.
func (m machine) receiveAlerts(alerts *requestLog) string {
	address := net.JoinHostPort(m.Address, "9001")
	m.serve(address, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		alerts.add(r, string(body))
	}))
	return "http://" + address + "/alerts"
}

// checkReports requires that a recovered mesh reports nothing that the recovery has made false.
func (l lostMesh) checkReports(m machine) {
	m.t.Helper()
	l.alerts.await(m, "its state is as of")
	reports := m.shell(`for command in status plan doctor "backup status" "backup ls"
do echo "$ mesh $command"; mesh $command 2>&1 || true; done`)
	reports += "\nalerts:\n" + l.alerts.from(m.Address)
	m.t.Log(reports)
	for _, text := range []string{"mesh start", "mesh backup restore", "mesh backup adopt", "is not built", "has been stopped"} {
		if strings.Contains(reports, text) {
			m.t.Errorf("the reports contain %q, want nothing left to do for the recovery", text)
		}
	}
}

func (m machine) checkProtected(app recordsApp) {
	m.t.Helper()
	const request = `curl -sk -o /dev/null -w '%{http_code}' --resolve "$1:443:$2" "https://$1/" $3`
	for login, want := range map[string]string{"": "401", "--user team:" + routePassword: "200"} {
		if got := m.shell(request, app.name+".example.test", m.Address, login); got != want {
			m.t.Errorf("the status of %s with the login %q = %s, want %s", app.name, login, got, want)
		}
	}
}

// checkOldServer boots the lost machine, which can still reach the target.
func (l lostMesh) checkOldServer(old machine) {
	t := old.t
	must(t, old.Start(t.Context()))
	defer func() { must(t, old.Kill()) }()
	var changes requestLog
	old.serve(s3Address, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			changes.add(r, r.Method+" "+r.URL.Path)
		}
		l.s3.ServeHTTP(w, r)
	}))
	old.awaitSuccess("mesh backup run shop 2>&1 | grep 'this mesh has been replaced'")
	old.mustFail("mesh backup run _mesh", "this mesh has been replaced")
	old.mustFail("mesh doctor", "this mesh has been replaced")
	l.alerts.await(old, "this mesh has been replaced")
	if got := changes.from("127.0.0.1"); got != "" {
		t.Errorf("the old server has changed the target:\n%s", got)
	}
}
