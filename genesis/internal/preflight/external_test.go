package preflight

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { testenv.Run(m) }

func expectCheck(t *testing.T, l layout.Layout, services external.Services, level Level, text string) {
	t.Helper()
	checks := Target{Layout: l, External: services}.CheckExternal(t.Context())
	if len(checks) != 1 || checks[0].Level != level || !strings.Contains(checks[0].Message, text) || strings.Contains(fmt.Sprint(checks), "hunter2") {
		t.Errorf("checks = %+v, want one of level %s with %q and without the password", checks, level, text)
	}
}

func TestCheckDatabase(t *testing.T) {
	t.Parallel()
	superuser := testenv.Database(t)
	conn, err := store.Connect(t.Context(), superuser)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	exec := func(sql string) {
		t.Helper()
		if _, err := conn.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
	}
	u, _ := url.Parse(superuser)
	name, l := u.Path[1:], layout.Layout{Dir: t.TempDir()}
	database := func(password, hosts string) external.Services {
		return external.Services{Database: schema.Credential{URL: "postgres://" + name + ":" + password + "@" + hosts + "/" + name}}
	}
	exec("CREATE ROLE " + name + " LOGIN PASSWORD 'hunter2'")
	valid := database("hunter2", u.Host)
	expectCheck(t, l, database("hunter2x", u.Host), Fail, "password authentication failed")
	expectCheck(t, l, valid, Fail, "cannot create schemas")
	exec("ALTER DATABASE " + name + " OWNER TO " + name)
	expectCheck(t, l, valid, Warn, "does not verify the server")
	closed := testenv.FreeAddress(t)
	expectCheck(t, l, database("hunter2", u.Host+","+closed), Fail, "cannot connect to "+closed)
	exec("CREATE SCHEMA mesh")
	expectCheck(t, l, valid, Fail, "already contains a mesh")

	// An interrupted installation resumes in its own database.
	if err := fsutil.WriteJSON(l.Path(external.File), valid); err != nil {
		t.Fatal(err)
	}
	expectCheck(t, l, valid, Warn, "does not verify the server")
}

func TestOnlyDatabaseOnTheInternetNeedsCA(t *testing.T) {
	t.Parallel()
	for host, want := range map[string]bool{"203.0.113.5:5432": true, "[2001:db8::5]:5432": true, "10.0.0.5:5432": false, "100.64.0.5:5432": false, "localhost:5432": false} {
		if got := isPublicHost(t.Context(), host); got != want {
			t.Errorf("%s is public = %t, want %t", host, got, want)
		}
	}
}

func TestCheckS3RefusesAnotherRegistrysPrefix(t *testing.T) {
	t.Parallel()
	backend := s3mem.New()
	if err := backend.CreateBucket("bucket"); err != nil {
		t.Fatal(err)
	}
	const link = "production/docker/registry/v2/repositories/modules/web/_manifests/tags/latest/current/link"
	if _, err := backend.PutObject("bucket", link, map[string]string{}, strings.NewReader("x"), 1, nil); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(gofakes3.New(backend).Server())
	defer server.Close()
	l := layout.Layout{Dir: t.TempDir()}
	storage := func(prefix string) external.Services {
		return external.Services{S3: schema.Credential{URL: server.URL + "/bucket" + prefix + "?region=us-east-1", User: "access", Password: "hunter2"}}
	}
	expectCheck(t, l, storage(""), OK, "S3 at")
	expectCheck(t, l, storage("/staging"), OK, "S3 at")
	expectCheck(t, l, storage("/production"), Fail, "already contains a registry")

	restore := Target{Layout: l, External: storage("/production"), Restoring: true}
	if checks := restore.CheckExternal(t.Context()); checks[0].Level != OK {
		t.Errorf("checks for a restore = %+v, want OK", checks)
	}
	if err := fsutil.WriteJSON(l.Path(external.File), storage("/production")); err != nil {
		t.Fatal(err)
	}
	expectCheck(t, l, storage("/production"), OK, "S3 at")
}

func TestCheckSourceRepository(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, token, _ := r.BasicAuth(); token != "hunter2" {
			w.WriteHeader(http.StatusUnauthorized)
		} else if r.URL.Path != "/mesh.git/info/refs" {
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	defer server.Close()
	l := layout.Layout{Dir: t.TempDir()}
	repository := func(path, token string) external.Services {
		return external.Services{Source: schema.Credential{URL: server.URL + path, Password: token}}
	}
	expectCheck(t, l, repository("/mesh.git", "hunter2"), OK, "/mesh.git")
	expectCheck(t, l, repository("/mesh.git", ""), Fail, "401")
	expectCheck(t, l, repository("/other.git", "hunter2"), Warn, "does not exist")
}
