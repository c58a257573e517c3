package lab

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/mesh-control/mesh/reconcile/api"
)

// inbox receives a mesh's alerts, its release events and a repository's commit statuses.
type inbox struct {
	mu    sync.Mutex
	posts map[string][]string // by topic
}

const alertsTopic = "alerts"

func eventsOf(module string) string { return "module/" + module }

func deployStatusesOf(module, commit string) string { return "mesh/" + module + "/deploy " + commit }

// serveOnBridge serves on the lab's bridge until the test ends, and returns the URL.
func (f fleet) serveOnBridge(handler http.Handler) string {
	route, err := net.Dial("udp", f.m1.Address+":9") // sends nothing
	f.must(err)
	defer route.Close()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: route.LocalAddr().(*net.UDPAddr).IP})
	f.must(err)
	server := &http.Server{Handler: handler}
	go server.Serve(listener)
	f.Cleanup(func() { server.Close() })
	return "http://" + listener.Addr().String()
}

func newInbox(f fleet, repository string) *inbox {
	in := &inbox{posts: map[string][]string{}}
	url := f.serveOnBridge(in)
	for _, webhook := range []api.WebhookAddIn{
		{URL: url + "/alerts", Format: api.WebhookNtfy},
		{URL: url + "/events", Types: []string{"release.*"}},
		{URL: url + "/acme/sites", Format: api.WebhookGitea, Token: "token", Repository: repository},
	} {
		request, err := json.Marshal(webhook)
		f.must(err)
		var added api.WebhookAddOut
		f.runMeshJSON(&added, "call", "webhooks/add", string(request), "-y")
		f.Cleanup(func() { f.runMesh("webhook", "rm", added.Webhook.ID, "-y") })
	}
	return in
}

func (in *inbox) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	var post struct{ Type, Subject, Context, State string }
	_ = json.Unmarshal(body, &post) // an alert is plain text
	switch r.URL.Path {
	case "/alerts":
		title, _, _ := strings.Cut(string(body), "\n")
		in.add(alertsTopic, title)
		in.add(title, string(body))
	case "/events":
		in.add(post.Subject, post.Type)
	default:
		in.add(post.Context+" "+path.Base(r.URL.Path), post.State)
	}
}

func (in *inbox) add(topic, post string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.posts[topic] = append(in.posts[topic], post)
}

func (in *inbox) read(topic string) []string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.posts[topic])
}

// alerts returns "failure" or "success" for each alert whose title names the module.
func (in *inbox) alerts(module string) (kinds []string) {
	for _, title := range in.read(alertsTopic) {
		switch {
		case !strings.Contains(title, module):
		case strings.HasPrefix(title, "🔴"):
			kinds = append(kinds, "failure")
		default:
			kinds = append(kinds, "success")
		}
	}
	return kinds
}
