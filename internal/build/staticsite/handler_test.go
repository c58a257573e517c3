package staticsite_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/build/staticsite"
)

// openSite serves files, given as NAME or NAME=CONTENT, with the modification time of a bundle.
func openSite(t *testing.T, config string, files ...string) *staticsite.Handler {
	t.Helper()
	dir := t.TempDir()
	for _, file := range append(files, "../"+staticsite.ConfigFile+"="+config) {
		name, content, ok := strings.Cut(file, "=")
		if !ok {
			content = name
		}
		name = filepath.Join(dir, staticsite.Directory, name)
		err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(content), 0o644), os.Chtimes(name, time.Time{}, time.Unix(0, 0)))
		if err != nil {
			t.Fatal(err)
		}
	}
	linkErr := os.Symlink("../"+staticsite.ConfigFile, filepath.Join(dir, staticsite.Directory, "outside"))
	h, err := staticsite.Open(dir)
	if err = errors.Join(linkErr, err); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.Close() })
	return h
}

func get(h http.Handler, target string, header ...string) *httptest.ResponseRecorder {
	request, response := httptest.NewRequest(http.MethodGet, target, nil), httptest.NewRecorder()
	if len(header) == 2 {
		request.Header.Set(header[0], header[1])
	}
	h.ServeHTTP(response, request)
	return response
}

func TestHandlerMapsPathsToFiles(t *testing.T) {
	t.Parallel()
	h := openSite(t, "{}", "index.html", "404.html", "about.html", "about/team.html", "a b/index.html", "img/a.png",
		".env", "prod.env", ".git/config", "module.json", ".well-known/security.txt", ".well-known/.key")
	for status, cases := range map[int]map[string]string{
		http.StatusOK: {
			"/": "index.html", "/index.html": "index.html", "/about": "about.html", "/about/team": "about/team.html",
			"/a%20b/": "a b/index.html", "/.well-known/security.txt": ".well-known/security.txt",
		},
		http.StatusMovedPermanently: {"/a%20b?q=1": "./a%20b/?q=1", "/about/": "../about"},
	} {
		for target, want := range cases {
			if r := get(h, target); r.Code != status || r.Body.String()+r.Header().Get("Location") != want {
				t.Errorf("%s = %d %q %v, want %d %q", target, r.Code, r.Body, r.Header(), status, want)
			}
		}
	}
	for target := range strings.FieldsSeq("/no /img /img/ /.env /%2eenv /prod.env /.git/config /module.json /.well-known/.key /../site.json /outside") {
		if r := get(h, target); r.Code != http.StatusNotFound || r.Body.String() != "404.html" {
			t.Errorf("%s = %d %q, want the 404 page", target, r.Code, r.Body)
		}
	}
	r := httptest.NewRecorder()
	if h.ServeHTTP(r, httptest.NewRequest(http.MethodPost, "/", nil)); r.Code != http.StatusMethodNotAllowed {
		t.Errorf("POST = %d, want 405", r.Code)
	}
}

func TestHandlerFallsBackOnlyForPages(t *testing.T) {
	t.Parallel()
	h := openSite(t, `{"fallback": "index.html"}`, "index.html")
	for _, c := range []struct {
		target, accept string
		want           int
	}{{"/users/7", "*/*", 200}, {"/users/a.b", "text/html,*/*", 200}, {"/old.js", "*/*", 404}, {"/.env", "text/html", 404}} {
		if r := get(h, c.target, "Accept", c.accept); r.Code != c.want || (r.Body.String() == "index.html") != (c.want == 200) {
			t.Errorf("%s = %d %q, want %d", c.target, r.Code, r.Body, c.want)
		}
	}
}

func TestHandlerCachesByContent(t *testing.T) {
	t.Parallel()
	h := openSite(t, `{"immutable": ["f-1a2b3c4d.woff2"]}`, "index.html=old", "f-1a2b3c4d.woff2")
	page := get(h, "/").Header()
	if page.Get("Cache-Control") != "no-cache" || page.Get("Last-Modified") != "" {
		t.Errorf("page headers = %v, want no-cache and no time", page)
	}
	for content, want := range map[string]int{"old": http.StatusNotModified, "new": http.StatusOK} {
		if r := get(openSite(t, "{}", "index.html="+content), "/", "If-None-Match", page.Get("ETag")); r.Code != want {
			t.Errorf("revalidation against the %s content = %d, want %d", content, r.Code, want)
		}
	}
	r := get(h, "/f-1a2b3c4d.woff2", "Range", "bytes=2-5")
	if r.Body.String() != "1a2b" || !strings.Contains(r.Header().Get("Cache-Control"), "immutable") || r.Header().Get("Content-Type") != "font/woff2" {
		t.Errorf("font = %q %v, want a range of an immutable font/woff2", r.Body, r.Header())
	}
}
