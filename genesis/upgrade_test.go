package genesis

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/released"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/host"
)

// The directory of 0.6 stands for a mesh whose controller was rolled back.
func TestUpgradeRefusesAnOldControllerInTheDirectoryOfEachRelease(t *testing.T) {
	t.Parallel()
	programs := t.TempDir()
	failOn(t, os.WriteFile(filepath.Join(programs, "mesh"), nil, 0o700))
	released.Each(t, 1, func(t *testing.T, data released.Data) {
		l := layout.Layout{Dir: data.Dir}
		serveOldController(t, l)
		before := listFiles(t, data.Dir)
		for name, run := range map[string]func(*Installer, context.Context) error{
			"upgrade":         (*Installer).Upgrade,
			"upgrade --apply": (*Installer).ApplyUpgrade,
			"source":          (*Installer).ImportImages,
			"install":         (*Installer).Install,
			"upgrade-servers": func(in *Installer, ctx context.Context) error { return in.UpgradeServers(ctx, ServerOptions{}) },
		} {
			t.Run(name, func(t *testing.T) {
				in := &Installer{Dir: data.Dir, Source: "..", Programs: programs, Out: io.Discard}
				if err := run(in, t.Context()); !errors.Is(err, apiclient.ErrTooOldToUpgrade) {
					t.Errorf("error = %v, want %v", err, apiclient.ErrTooOldToUpgrade)
				}
				if after := listFiles(t, data.Dir); !slices.Equal(after, before) {
					t.Errorf("files after the command:\n%q\nwant:\n%q", after, before)
				}
			})
		}
	})
}

// listFiles returns each path under dir with the time of its last change.
func listFiles(t *testing.T, dir string) (listed []string) {
	t.Helper()
	failOn(t, filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if err == nil {
			listed = append(listed, path+" "+info.ModTime().String())
		}
		return err
	}))
	return listed
}

// serveOldController points an installation at a controller that has no method, and at no other server.
func serveOldController(t *testing.T, l layout.Layout) {
	t.Helper()
	config, err := host.LoadConfig(l.Host().ConfigFile())
	failOn(t, err)
	config.Address = "127.0.0.1"
	config.Engine = "unix://" + l.Path("absent.sock")
	failOn(t, host.SaveConfig(l.Host().ConfigFile(), config))

	k, err := keys.Load(l)
	failOn(t, err)
	chain, key, err := k.EnsureCertificate("controller", config.Address, pki.ControllerName)
	failOn(t, err)
	certificate, err := tls.X509KeyPair(chain, key)
	failOn(t, err)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		_ = json.NewEncoder(w).Encode(api.Error{Code: api.CodeNotFound, Message: "unknown method"})
	}))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
	server.StartTLS()
	t.Cleanup(server.Close)

	var set ports.Set
	for _, port := range set.All() {
		*port = testenv.FreePort(t)
	}
	set.Controller = server.Listener.Addr().(*net.TCPAddr).Port
	failOn(t, fsutil.WriteJSON(l.PortsFile(), set))
	failOn(t, os.Remove(l.OperatorFile())) // it may list other addresses
}

func failOn(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
