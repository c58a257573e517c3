package registry_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// fault is a way for a registry request to fail.
type fault struct {
	name         string
	responseLost bool // the registry handled the request, but the client got no response
	// embeddedOnly, if true, runs this case only against Mesh's embedded registry. Set it if the outcome does
	// not depend on the registry implementation.
	embeddedOnly bool
	needsBody    bool
	fail         func(w http.ResponseWriter, r *http.Request, pass http.Handler)
}

var faults = []fault{
	{name: "500", fail: func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.WriteHeader(http.StatusInternalServerError)
	}},
	{name: "500 after half the body", embeddedOnly: true, needsBody: true, fail: func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		_, _ = io.CopyN(io.Discard, r.Body, r.ContentLength/2)
		w.WriteHeader(http.StatusInternalServerError)
	}},
	{name: "429", embeddedOnly: true, fail: func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.Header().Set("Retry-After", "0")
		w.WriteHeader(http.StatusTooManyRequests)
	}},
	{name: "reset", embeddedOnly: true, fail: func(http.ResponseWriter, *http.Request, http.Handler) { panic(http.ErrAbortHandler) }},
	{name: "reset after handling", responseLost: true, fail: func(_ http.ResponseWriter, r *http.Request, pass http.Handler) {
		pass.ServeHTTP(&discardWriter{header: http.Header{}}, r)
		panic(http.ErrAbortHandler)
	}},
}

// discardWriter drops a response, as if the client had disconnected.
type discardWriter struct{ header http.Header }

func (d *discardWriter) Header() http.Header         { return d.header }
func (d *discardWriter) Write(p []byte) (int, error) { return len(p), nil }
func (d *discardWriter) WriteHeader(int)             {}

// forEachFault calls test repeatedly, each time with a different HTTP request chosen to fail. It covers each
// registry, publish scenario and kind of fault. To learn which requests a scenario makes, it first publishes
// without faults.
//
// Only `make soak` tries all combinations; other runs try a fifth of them, chosen by a seed.
func forEachFault(t *testing.T, faults []fault, test func(t *testing.T, store *registrytest.Registry, p publishScenario, f fault, failing int)) {
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		for name, prepare := range publications {
			// The "bundle", "mirror" and "signed" scenarios send the same kinds of request as publishing an
			// archive or image. Running them against the embedded registry alone is therefore enough.
			if store.Process != nil && (name == "bundle" || name == "mirror" || name == "signed") {
				continue
			}
			t.Run(name, func(t *testing.T) {
				if name != "archive" {
					testenv.SkipShort(t) // each takes several seconds
				}
				p := prepare(t)
				methods := p.recordRequests(t, store)
				stride := testenv.Scale(5, 1)
				combination := testenv.Rand(t).IntN(stride)
				for _, f := range faults {
					if store.Process != nil && f.embeddedOnly {
						continue
					}
					for i, method := range methods {
						if f.needsBody && method != http.MethodPut {
							continue
						}
						if combination++; combination%stride != 0 {
							continue
						}
						store.Empty(t)
						test(t, store, p, f, i+1)
						if t.Failed() {
							t.Fatalf("failed with fault %s at request %d of %d (%s)", f.name, i+1, len(methods), method)
						}
					}
				}
			})
		}
	})
}

// newClientViaFaultProxy returns a client that connects through f and retries with a minimal delay.
func (p publishScenario) newClientViaFaultProxy(t *testing.T, f *registrytest.Front, store *registrytest.Registry, attempts int) *registry.Client {
	t.Helper()
	config := f.Reach()
	config.Attempts, config.Delay, config.Outside = attempts, time.Millisecond, p.upstream
	return registrytest.Client(t, config)
}

// recordRequests publishes without faults and returns the HTTP method of each request.
func (p publishScenario) recordRequests(t *testing.T, store *registrytest.Registry) (methods []string) {
	t.Helper()
	store.Empty(t)
	f := registrytest.NewFront(t, store)
	var mu sync.Mutex
	f.Spoil = func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		mu.Lock()
		methods = append(methods, r.Method)
		mu.Unlock()
		pass.ServeHTTP(w, r)
	}
	if _, err := p.publish(t.Context(), p.newClientViaFaultProxy(t, f, store, 1)); err != nil {
		t.Fatal(err)
	}
	if len(methods) < 8 {
		t.Fatalf("test is ineffective: requests = %v, want at least 8", methods)
	}
	return methods
}

// If any single request fails, the client's retries complete the publication.
func TestSoakPublishRecoversFromSingleFault(t *testing.T) {
	t.Parallel()
	forEachFault(t, faults, func(t *testing.T, store *registrytest.Registry, p publishScenario, f fault, failing int) {
		front := registrytest.NewFront(t, store)
		defer front.Close()
		var lost atomic.Bool // an upload session was created, but the client never got its URL
		front.Spoil = func(n int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
			if n != failing {
				pass.ServeHTTP(w, r)
				return
			}
			lost.Store(f.responseLost && r.Method == http.MethodPost)
			f.fail(w, r, pass)
		}
		if _, err := p.publish(t.Context(), p.newClientViaFaultProxy(t, front, store, 3)); err != nil {
			t.Error(err)
		}
		if modules := checkPublished(t, store, p); modules != 1 {
			t.Errorf("got %d modules, want 1", modules)
		}
		if open := countUploads(t, store); open > 0 && !lost.Load() {
			t.Errorf("got %d leftover upload sessions, want 0", open)
		}
	})
}

// Publishing takes several requests. For each N, the test makes the registry fail from the Nth request on.
// Publishing must then fail without leaving a manifest that refers to missing content. A retry must succeed.
func TestSoakPublishOutageLeavesNoDanglingReferences(t *testing.T) {
	t.Parallel()
	forEachFault(t, []fault{faults[0], faults[len(faults)-1]}, func(t *testing.T, store *registrytest.Registry, p publishScenario, f fault, failing int) {
		front := registrytest.NewFront(t, store)
		defer front.Close()
		front.Spoil = func(n int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
			if n < failing {
				pass.ServeHTTP(w, r)
				return
			}
			if n > failing && f.responseLost {
				panic(http.ErrAbortHandler)
			}
			f.fail(w, r, pass)
		}
		if _, err := p.publish(t.Context(), p.newClientViaFaultProxy(t, front, store, 1)); err == nil {
			t.Error("the publication did not fail")
		}
		checkPublished(t, store, p)
		if err := p.republish(t, store); err != nil {
			t.Errorf("republish: %v", err)
		}
	})
}

// republish retries a failed publication without faults and verifies the result.
func (p publishScenario) republish(t *testing.T, store *registrytest.Registry) error {
	t.Helper()
	config := store.Config()
	config.Outside, config.Attempts = p.upstream, 2
	client := registrytest.Client(t, config)
	defer client.Close()
	digest, err := p.publish(t.Context(), client)
	if err != nil {
		return err
	}
	if _, err := client.Manifest(t.Context(), "web", digest); err != nil {
		t.Errorf("read manifest after republishing: %v", err)
	}
	if modules := checkPublished(t, store, p); modules != 1 {
		t.Errorf("got %d modules after republishing, want 1", modules)
	}
	return nil
}

func TestRetryAfterIsCapped(t *testing.T) {
	t.Parallel()
	for header, want := range map[string]time.Duration{"1": time.Second, "3600": time.Minute, "999999999999": time.Minute} {
		if got := registry.RetryAfter(header); got != want {
			t.Errorf("Retry-After %s: waits %s, want %s", header, got, want)
		}
	}
}

// newStallingHandler returns a handler that sends at most a few bytes and then blocks until the test ends.
func newStallingHandler(t *testing.T) func(int, http.ResponseWriter, *http.Request, http.Handler) {
	end := make(chan struct{})
	t.Cleanup(func() { close(end) })
	return func(_ int, w http.ResponseWriter, r *http.Request, _ http.Handler) {
		if r.Method == http.MethodGet {
			w.Header().Set("Content-Length", "1000")
			_, _ = w.Write([]byte("the beginning"))
			_ = http.NewResponseController(w).Flush()
		}
		<-end
	}
}

func TestStalledTransferTimesOut(t *testing.T) {
	t.Parallel()
	store := registrytest.Start(t)
	f := registrytest.NewFront(t, store)
	stall := newStallingHandler(t)
	f.Spoil = stall
	config := f.Reach()
	config.Attempts, config.Idle = 1, 50*time.Millisecond
	client := registrytest.Client(t, config)
	digest := digestOf("never there")
	body, _, err := client.Blob(t.Context(), "modules/web", digest)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(body); !errors.Is(err, registry.ErrStalled) {
		t.Errorf("download error = %v, want ErrStalled", err)
	}
	_ = body.Close()
	// Upload more than the socket buffers hold to a server that does not read.
	f.Spoil = func(n int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		if r.Method == http.MethodPut {
			stall(n, w, r, pass)
			return
		}
		pass.ServeHTTP(w, r)
	}
	const size = 64 << 20
	open := func() (io.ReadCloser, error) { return io.NopCloser(io.LimitReader(zeros{}, size)), nil }
	if err := client.PushBlob(t.Context(), "modules/web", digest, size, open); !errors.Is(err, registry.ErrStalled) {
		t.Errorf("upload error = %v, want ErrStalled", err)
	}
	if open := countUploads(t, store); open != 0 {
		t.Errorf("got %d leftover upload sessions, want 0", open)
	}
}

func digestOf(text string) string { return schema.Digest([]byte(text)) }

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

// A transfer may take longer than the idle timeout as long as it makes progress.
func TestSlowTransferDoesNotTimeOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const idle, text = time.Minute, "slowly, piece by piece, for longer than nothing may move"
		request := must(http.NewRequestWithContext(t.Context(), http.MethodGet, "https://registry.test/", nil))
		response := must(registry.IdleTimeout(slowLink{text, idle / 2}, idle).RoundTrip(request))
		defer response.Body.Close()
		if got, err := io.ReadAll(response.Body); err != nil || string(got) != text {
			t.Errorf("body = %q, %v, want %q", got, err, text)
		}
	})
}

// slowLink is a transport that responds with text, and pauses before each byte.
type slowLink struct {
	text  string
	pause time.Duration
}

func (l slowLink) RoundTrip(r *http.Request) (*http.Response, error) {
	text := strings.NewReader(l.text)
	read := func(p []byte) (int, error) {
		select {
		case <-r.Context().Done():
			return 0, r.Context().Err()
		case <-time.After(l.pause):
			return text.Read(p[:1])
		}
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(readerFunc(read))}, nil
}

// This uses only the embedded registry: Distribution 2.8 cannot cancel a session once data has arrived.
func TestCancelledUploadLeavesNoSession(t *testing.T) {
	t.Parallel()
	store := registrytest.Start(t)
	for range 10 { // repeat to vary the timing
		ctx, cancel := context.WithCancel(t.Context())
		var pieces int
		read := func(p []byte) (int, error) {
			if pieces++; pieces == 20 {
				cancel()
			}
			return len(p), nil
		}
		err := store.Client(t).PushBlob(ctx, "modules/web", digestOf("never"), 1<<30, func() (io.ReadCloser, error) {
			return io.NopCloser(readerFunc(read)), nil
		})
		if !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
	}
	if open := countUploads(t, store); open != 0 {
		t.Errorf("got %d leftover upload sessions, want 0", open)
	}
}

func TestUploadCancelledWhileStartingLeavesNoSession(t *testing.T) {
	t.Parallel()
	store := registrytest.Start(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	front := registrytest.NewFront(t, store)
	front.Spoil = func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		pass.ServeHTTP(w, r) // the response stays buffered until this function returns
		if r.Method == http.MethodPost {
			cancel()
		}
	}
	err := registrytest.Client(t, front.Reach()).PushBlob(ctx, "modules/web", digestOf("x"), 1, func() (io.ReadCloser, error) {
		return io.NopCloser(strings.NewReader("x")), nil
	})
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("error = %v, want context.Canceled", err)
	}
	if open := countUploads(t, store); open != 0 {
		t.Errorf("got %d leftover upload sessions, want 0", open)
	}
}

// A killed client cannot cancel its upload, so the server must clean up.
func TestInterruptedUploadLeavesNoSession(t *testing.T) {
	t.Parallel()
	store := registrytest.Start(t)
	const sent = 1 << 20
	f := registrytest.NewFront(t, store)
	f.Spoil = func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		switch r.Method {
		case http.MethodPut: // the client disconnects in the middle of the body
			r.Body = io.NopCloser(io.MultiReader(io.LimitReader(r.Body, sent), readerFunc(func([]byte) (int, error) { return 0, errors.New("killed") })))
		case http.MethodDelete:
			http.Error(w, "killed", http.StatusServiceUnavailable)
			return
		}
		pass.ServeHTTP(w, r)
	}
	config := f.Reach()
	config.Attempts = 1
	open := func() (io.ReadCloser, error) { return io.NopCloser(io.LimitReader(zeros{}, 2*sent)), nil }
	if err := registrytest.Client(t, config).PushBlob(t.Context(), "modules/web", digestOf("never"), 2*sent, open); err == nil {
		t.Fatal("PushBlob succeeded, want an error")
	}
	testenv.Eventually(t, testenv.Timeout, "the upload session is removed", func() bool { return countUploads(t, store) == 0 })
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }
