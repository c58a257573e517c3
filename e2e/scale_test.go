package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func TestLongCopiesShareOnlyWhatTheyMay(t *testing.T) { meshWithIngress(t).runScript("scale") }

// scaledProject has a web process that answers with its version and host name. Its worker needs time to stop, and keeps a ledger.
var scaledProject = fstest.MapFS{
	"Dockerfile": {Data: []byte("FROM busybox:1.35\nCOPY app /app\nEXPOSE 8000\nCMD [\"sh\", \"/app/web\"]\n")},
	"Procfile":   {Data: []byte("web: sh /app/web\nworker: sh /app/worker\n")},
	"app/web":    {Data: []byte("trap exit TERM\nbusybox httpd -f -p 8000 -h /app &\nwait\n")},
	"app/worker": {Data: []byte(`mkdir -p /tmp/jobs
trap 'echo stopping >>/tmp/jobs/ledger; sleep $(cat /tmp/jobs/seconds || echo 1); echo finished >>/tmp/jobs/ledger; exit' TERM
sleep 86400 &
wait
`)},
	"app/cgi-bin/order": {Mode: 0o755, Data: []byte(`#!/bin/sh
read -r seconds
sleep $seconds
printf 'Content-Type: text/plain\r\n\r\n%s %s' $(cat /app/version /etc/hostname)
`)},
	"app/version":    {Data: []byte("0\n")},
	"app/index.html": {Data: []byte("open\n")},
}

// orderClient sends POSTs, which neither it nor the ingress may repeat.
type orderClient struct{ transport *http.Transport }

func (c orderClient) order(seconds int) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, fmt.Sprintf("https://127.0.0.1:%d/cgi-bin/order", httpsPort), strings.NewReader(fmt.Sprintln(seconds)))
	if err != nil {
		return "", err
	}
	request.Host, request.GetBody = c.transport.TLSClientConfig.ServerName, nil
	response, err := c.transport.RoundTrip(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK || len(strings.Fields(string(body))) != 2 {
		return "", fmt.Errorf("%s: %q", response.Status, body)
	}
	return string(body), err
}

func (c orderClient) startLoad(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	var answered atomic.Int64
	for _, seconds := range []int{0, 0, 1, 1} {
		clients.Go(func() {
			for backoff.Sleep(ctx, 50*time.Millisecond) {
				if _, err := c.order(seconds); err != nil {
					t.Errorf("after %d requests: %v", answered.Load(), err)
					return
				}
				answered.Add(1)
			}
		})
	}
	return func() {
		cancel()
		clients.Wait()
		t.Logf("%d requests were answered", answered.Load())
	}
}

// awaitCopies sends requests until that many copies have answered, each with the version.
func (c orderClient) awaitCopies(l testMesh, count, version int) {
	l.t.Helper()
	answers := map[string]bool{}
	l.waitFor(fmt.Sprint(count, " copies have answered"), func() bool {
		answer, err := c.order(0)
		if !strings.HasPrefix(answer, fmt.Sprint(version, " ")) {
			l.t.Fatalf("answer = %q, %v, want version %d", answer, err, version)
		}
		answers[answer] = true
		return len(answers) == count
	})
}

func addLedgerVolume(t *testing.T, file string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	module, err := schema.ParseModule(file, text)
	if err != nil {
		t.Fatal(err)
	}
	module.Resources = append(module.Resources, schema.Resource{
		ID: "worker", Type: schema.TypeContainer, Artifact: "server", Mounts: []schema.Mount{{Volume: "jobs", Target: "/tmp/jobs"}},
	})
	if text, err = json.Marshal(module); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, text, 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestSoakScaledDeploysFailNoRequest(t *testing.T) {
	l, dir := meshWithIngress(t), filepath.Join(t.TempDir(), "scaled")
	if err := os.CopyFS(dir, scaledProject); err != nil {
		t.Fatal(err)
	}
	l.mustRun("mesh", "launch", dir, "-y")
	defer l.mustRun("mesh", "rm", "scaled", "--delete-data", "--confirm", "scaled")
	deploy := func() { l.mustRun("sh", "-ec", `cd "$0"; mesh deploy -y`, dir) }
	inWorker := func(script string) string {
		return l.mustRun("mesh", "exec", "scaled/worker", "--", "sh", "-c", script)
	}
	addLedgerVolume(t, filepath.Join(dir, "module.json"))
	deploy()
	inWorker(": >/tmp/jobs/ledger")

	trust := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "scaled.localhost"}
	trust.RootCAs.AppendCertsFromPEM([]byte(l.mustRun("mesh", "cert", "ca")))
	client := orderClient{&http.Transport{TLSClientConfig: trust}}
	defer client.transport.CloseIdleConnections()
	defer client.startLoad(t)()
	l.mustRun("mesh", "scale", "scaled", "web=3", "worker=2", "--share-volumes", "-y")
	client.awaitCopies(l, 3, 0)

	deploys := testenv.Scale(2, 20)
	for version := 1; version <= deploys; version++ {
		if err := os.WriteFile(filepath.Join(dir, "app/version"), []byte(strconv.Itoa(version)+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		deploy()
		client.awaitCopies(l, 3, version)
	}
	if got := len(l.listContainers("scaled")); got != 5 {
		t.Errorf("containers after %d deploys = %d, want 5", deploys, got)
	}

	inWorker("echo 12 >/tmp/jobs/seconds") // longer than the engine waits by default
	l.mustRun("mesh", "scale", "scaled", "web=1", "worker=1", "-y")
	if got := len(l.listContainers("scaled")); got != 2 {
		t.Errorf("containers after scaling down = %d, want 2", got)
	}
	got, want := inWorker("rm /tmp/jobs/seconds; cat /tmp/jobs/ledger")+"\n", strings.Repeat("stopping\nfinished\n", 2*deploys+1)
	if got != want {
		t.Errorf("workers' ledger = %q, want each to finish before the next stops: %q", got, want)
	}
}
