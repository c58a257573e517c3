package apiclient_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// startControllers starts two controllers that share a handler, and returns a context that lists a dead one first.
func startControllers(t *testing.T, handle http.HandlerFunc) apiclient.ContextFile {
	t.Helper()
	ca, err := pki.NewCA("lab")
	if err != nil {
		t.Fatal(err)
	}
	certificate, key, err := ca.Issue(pki.ControllerName, []string{pki.ControllerName})
	if err != nil {
		t.Fatal(err)
	}
	file := apiclient.ContextFile{URL: "https://" + testenv.Blackhole(t), Fingerprint: pki.Fingerprint(ca.Cert), Token: "t"}
	for range 2 {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/readyz" {
				handle(w, r)
			}
		}))
		if server.TLS, err = pki.ServerConfig(certificate, key); err != nil {
			t.Fatal(err)
		}
		server.EnableHTTP2 = true
		server.StartTLS()
		t.Cleanup(server.Close)
		file.Addresses += " " + server.Listener.Addr().String()
	}
	return file
}

func newPatientClient(t *testing.T, file apiclient.ContextFile) *apiclient.Client {
	client := apiclient.New(file)
	client.Patience = time.Minute
	t.Cleanup(client.Close)
	return client
}

type received struct{ host, key, body string }

// loseFirstResponse returns a handler that records each call that it runs, and drops the response to the first.
func loseFirstResponse(acceptsKey bool) (handler http.HandlerFunc, calls func() []received) {
	var mu sync.Mutex
	var ran []received
	handler = func(w http.ResponseWriter, r *http.Request) {
		key := r.Header.Get("Idempotency-Key")
		if key != "" && !acceptsKey {
			http.Error(w, `{"code":"UNSUPPORTED","message":"no key"}`, http.StatusNotImplemented)
			return
		}
		body, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		if ran = append(ran, received{r.Host, key, string(body)}); len(ran) == 1 {
			panic(http.ErrAbortHandler)
		}
		fmt.Fprint(w, "{}")
	}
	return handler, func() []received {
		mu.Lock()
		defer mu.Unlock()
		return ran
	}
}

func TestChangeIsRepeatedOnAnotherControllerWithTheSameKey(t *testing.T) {
	t.Parallel()
	handler, calls := loseFirstResponse(true)
	if _, err := api.NodeForget.Do(t.Context(), newPatientClient(t, startControllers(t, handler)), api.NodeRef{Node: "n1"}); err != nil {
		t.Fatal(err)
	}
	if got := calls(); len(got) != 2 || got[0].key == "" || got[0].key != got[1].key || got[0].body != got[1].body {
		t.Errorf("calls = %q, want two with the same key and body", got)
	}
}

func TestChangeThatAcceptsNoKeyIsNotRepeated(t *testing.T) {
	t.Parallel()
	handler, calls := loseFirstResponse(false)
	_, err := api.NodeInvite.Do(t.Context(), newPatientClient(t, startControllers(t, handler)), api.NodeInviteIn{Node: "n1"})
	if !errors.Is(err, apiclient.ErrUnreachable) || len(calls()) != 1 {
		t.Errorf("error = %v after %d calls, want ErrUnreachable after one", err, len(calls()))
	}
}

func TestQueryIsRepeatedWithoutAKey(t *testing.T) {
	t.Parallel()
	handler, calls := loseFirstResponse(false)
	if _, err := api.NodeList.Do(t.Context(), newPatientClient(t, startControllers(t, handler)), api.None{}); err != nil || len(calls()) != 2 {
		t.Errorf("error = %v after %d calls, want none after two", err, len(calls()))
	}
}

func TestWrongFingerprintIsNotRetried(t *testing.T) {
	t.Parallel()
	file := startControllers(t, nil)
	file.URL, file.Fingerprint = "https://"+strings.Fields(file.Addresses)[0], "sha256:00"
	client := newPatientClient(t, file)
	client.Waiting = func(err error) { t.Errorf("retrying after %v", err) }
	if _, err := api.NodeList.Do(t.Context(), client, api.None{}); !errors.Is(err, pki.ErrPin) {
		t.Errorf("error = %v, want ErrPin", err)
	}
}

func TestLearnedControllersAreSavedInTheContextFile(t *testing.T) {
	t.Parallel()
	for header, want := range map[string]string{"a:1 b:2": "a:1 b:2", "a:1/path": "old:1", "": "old:1"} {
		file := startControllers(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(api.HeaderControllers, header)
			fmt.Fprint(w, "{}")
		})
		file.URL = "https://" + strings.Fields(file.Addresses)[0]
		path := filepath.Join(t.TempDir(), "context.json")
		if err := os.WriteFile(path, []byte(`{"token":"t","addresses":"old:1","future":"kept"}`), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := api.NodeList.Do(t.Context(), newPatientClient(t, file).WithContextPath(path), api.None{}); err != nil {
			t.Fatal(err)
		}
		var saved map[string]string
		text, _ := os.ReadFile(path)
		info, _ := os.Stat(path)
		if err := json.Unmarshal(text, &saved); err != nil || saved["addresses"] != want || saved["future"] != "kept" || info.Mode() != 0o600 {
			t.Errorf("header %q: file = %s with mode %v, want addresses %q, the other fields and mode 0600", header, text, info.Mode(), want)
		}
	}
}

func TestIngressAddressIsUsedWhenTheNameLeadsElsewhere(t *testing.T) {
	t.Parallel()
	cdn := httptest.NewTLSServer(http.NotFoundHandler())
	defer cdn.Close()
	file := startControllers(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") })
	file.URL = cdn.URL
	file.IngressAddress = strings.Fields(file.Addresses)[0]
	file.Addresses = ""
	if _, err := api.NodeList.Do(t.Context(), newPatientClient(t, file), api.None{}); err != nil {
		t.Error(err)
	}
}
