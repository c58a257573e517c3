package host_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// Commands of a fake container. Any other runs until it is stopped.
const (
	commandCrash    = "crash"
	commandStubborn = "stubborn" // its stop lasts until the test ends
)

// stalledImage is an image whose pull never ends.
var stalledImage = "example.test/stalled@" + schema.Digest(nil)

// fakeEngine serves the part of Docker's API that the host needs to run containers. They have no processes.
type fakeEngine struct {
	latency time.Duration // of each call that creates, starts, stops or removes a container
	closing chan struct{}

	mu         sync.Mutex
	containers map[string]*container.InspectResponse // by ID
	created    int
	images     map[string]bool
	diskFull   bool     // pulls fail
	calls      []string // the pattern and the module of each request
}

// newNodeOnFakeEngine returns a node whose containers are healthy as soon as they run.
func newNodeOnFakeEngine(t *testing.T, latency time.Duration) (*node, *fakeEngine) {
	e := &fakeEngine{latency: latency, closing: make(chan struct{}), containers: map[string]*container.InspectResponse{}, images: map[string]bool{}}
	dir, err := os.MkdirTemp("", "engine") // the path of a socket must be short
	check(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	listener, err := net.Listen("unix", filepath.Join(dir, "socket"))
	check(t, err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: e.handler(), ReadHeaderTimeout: time.Minute}}
	server.Start()
	t.Cleanup(server.Close)
	context.AfterFunc(t.Context(), func() { close(e.closing) })

	n := newNodeOn(t, "")
	n.config.Engine = "unix://" + listener.Addr().String()
	n.image = "example.test/app@" + schema.Digest(nil)
	n.waits.Uptime = uptimeUnlessExiting(0)
	n.restartHost()
	return n, e
}

func (e *fakeEngine) handler() http.Handler {
	mux := http.NewServeMux()
	constant := func(pattern, body string) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) })
	}
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Api-Version", "1.44") })
	constant("GET /{v}/version", "{}")
	constant("GET /{v}/volumes", "{}")
	constant("GET /{v}/networks", "[]")
	constant("GET /{v}/containers/{id}/changes", "[]")
	constant("GET /{v}/containers/{id}/logs", "")
	mux.HandleFunc("GET /{v}/events", func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		e.block(r)
	})
	mux.HandleFunc("GET /{v}/images/{name...}", e.inspectImage)
	mux.HandleFunc("POST /{v}/images/create", e.pull)
	mux.HandleFunc("GET /{v}/containers/json", e.list)
	mux.HandleFunc("POST /{v}/containers/create", e.create)
	for pattern, handle := range map[string]containerHandler{
		"GET /{v}/containers/{id}/json":    func(_ *http.Request, c *container.InspectResponse) (any, error) { return c, nil },
		"POST /{v}/containers/{id}/start":  e.start,
		"POST /{v}/containers/{id}/stop":   e.stop,
		"POST /{v}/containers/{id}/rename": e.rename,
		"POST /{v}/containers/{id}/update": e.update,
		"DELETE /{v}/containers/{id}":      e.remove,
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { e.serveContainer(w, r, handle) })
	}
	return mux
}

// containerHandler runs with fakeEngine.mu held.
type containerHandler func(*http.Request, *container.InspectResponse) (any, error)

func (e *fakeEngine) serveContainer(w http.ResponseWriter, r *http.Request, handle containerHandler) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, c := range e.containers {
		if id := r.PathValue("id"); c.ID != id && c.Name != id {
			continue
		}
		e.record(r, c.Config.Labels[engine.LabelModule])
		result, err := handle(r, c)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		_ = json.NewEncoder(w).Encode(result)
		return
	}
	http.NotFound(w, r)
}

// record requires e.mu.
func (e *fakeEngine) record(r *http.Request, module string) {
	e.calls = append(e.calls, r.Pattern+" "+module)
}

func (e *fakeEngine) block(r *http.Request) {
	select {
	case <-r.Context().Done():
	case <-e.closing:
	}
}

// unlocked calls wait without e.mu, which the caller holds.
func (e *fakeEngine) unlocked(wait func()) {
	e.mu.Unlock()
	defer e.mu.Lock()
	wait()
}

// delay simulates a slow engine.
// delay simulates the time that a real engine needs for a call.
func (e *fakeEngine) delay() { e.unlocked(func() { time.Sleep(e.latency) }) }

func (e *fakeEngine) inspectImage(w http.ResponseWriter, r *http.Request) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.record(r, "")
	if !e.images[strings.TrimSuffix(r.PathValue("name"), "/json")] {
		http.NotFound(w, r)
		return
	}
	fmt.Fprint(w, "{}")
}

func (e *fakeEngine) pull(w http.ResponseWriter, r *http.Request) {
	image := r.FormValue("fromImage") + "@" + r.FormValue("tag")
	e.mu.Lock()
	defer e.mu.Unlock()
	e.record(r, "")
	if image == stalledImage {
		e.unlocked(func() { e.block(r) })
		return
	}
	if e.diskFull {
		fmt.Fprint(w, `{"errorDetail": {"message": "no space left on device"}, "error": "no space left on device"}`)
		return
	}
	e.delay()
	e.images[image] = true
}

// setDiskFull also removes all images, as pruning would.
func (e *fakeEngine) setDiskFull(full bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.diskFull = full
	clear(e.images)
}

func (e *fakeEngine) list(w http.ResponseWriter, r *http.Request) {
	var filters struct{ Label map[string]bool }
	_ = json.Unmarshal([]byte(r.FormValue("filters")), &filters) // absent from a request for all containers
	module := ""
	for label := range filters.Label {
		if name, found := strings.CutPrefix(label, engine.LabelModule+"="); found {
			module = name
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.record(r, module)
	found := []container.Summary{}
	for _, c := range e.containers {
		if module == "" || c.Config.Labels[engine.LabelModule] == module {
			found = append(found, container.Summary{ID: c.ID, Names: []string{c.Name}, Labels: c.Config.Labels, State: c.State.Status})
		}
	}
	_ = json.NewEncoder(w).Encode(found)
}

func (e *fakeEngine) create(w http.ResponseWriter, r *http.Request) {
	var request container.CreateRequest
	if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.record(r, request.Labels[engine.LabelModule])
	e.delay()
	e.created++
	id := fmt.Sprintf("%064x", e.created)
	e.containers[id] = &container.InspectResponse{
		ID: id, Name: r.FormValue("name"), Path: request.Cmd[0], Config: request.Config, HostConfig: request.HostConfig,
		State: &container.State{Status: container.StateCreated},
	}
	_ = json.NewEncoder(w).Encode(container.CreateResponse{ID: id})
}

func (e *fakeEngine) start(_ *http.Request, c *container.InspectResponse) (any, error) {
	e.delay()
	for _, other := range e.containers {
		for _, port := range publishedPorts(other) {
			if other != c && other.State.Status == container.StateRunning && slices.Contains(publishedPorts(c), port) {
				return nil, fmt.Errorf("bind for 0.0.0.0:%s failed: port is already allocated", port)
			}
		}
	}
	if c.State.Status != container.StateRunning {
		c.State = &container.State{Status: container.StateRunning, StartedAt: time.Now().Format(time.RFC3339Nano)}
	}
	if c.Config.Cmd[0] == commandCrash {
		c.State.Status = container.StateRestarting
		c.State.ExitCode = 1
	}
	return struct{}{}, nil
}

func publishedPorts(c *container.InspectResponse) (ports []string) {
	for _, bindings := range c.HostConfig.PortBindings {
		ports = append(ports, bindings[0].HostPort)
	}
	return ports
}

func (e *fakeEngine) stop(r *http.Request, c *container.InspectResponse) (any, error) {
	e.delay()
	if c.Config.Cmd[0] == commandStubborn {
		e.unlocked(func() { e.block(r) })
	}
	c.State.Status = container.StateExited
	return struct{}{}, nil
}

func (e *fakeEngine) rename(r *http.Request, c *container.InspectResponse) (any, error) {
	c.Name = r.FormValue("name")
	return struct{}{}, nil
}

func (e *fakeEngine) update(r *http.Request, c *container.InspectResponse) (any, error) {
	var update container.UpdateConfig
	err := json.NewDecoder(r.Body).Decode(&update)
	c.HostConfig.RestartPolicy = update.RestartPolicy
	return struct{}{}, err
}

func (e *fakeEngine) remove(_ *http.Request, c *container.InspectResponse) (any, error) {
	e.delay()
	delete(e.containers, c.ID)
	return struct{}{}, nil
}

// commandsOf returns the commands of a module's containers, with the state of each that does not run.
func (e *fakeEngine) commandsOf(module string) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	var commands []string
	for _, c := range e.containers {
		if c.Config.Labels[engine.LabelModule] != module {
			continue
		}
		command := strings.Join(c.Config.Cmd, " ")
		if c.State.Status != container.StateRunning {
			command += " (" + string(c.State.Status) + ")"
		}
		commands = append(commands, command)
	}
	slices.Sort(commands)
	return strings.Join(commands, ", ")
}

// countCalls returns how many requests so far contain the text.
func (e *fakeEngine) countCalls(text string) (count int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, call := range e.calls {
		if strings.Contains(call, text) {
			count++
		}
	}
	return count
}
