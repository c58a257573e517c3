package clone_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

const lfsToken = "canary-token"

var lfsCredential = &git.Credential{Password: lfsToken}

// lfsServer serves a repository over HTTP, together with the Git LFS objects in its store.
type lfsServer struct {
	*testenv.Repo
	t   *testing.T
	url string
	// link, if set, returns the download action for an object instead of a link to this server.
	link               func(oid string) map[string]any
	batches, downloads atomic.Int64
}

func newLFSServer(t *testing.T) *lfsServer {
	s := &lfsServer{Repo: testenv.Git(t), t: t}
	s.url = s.URLWithMiddleware(func(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
		_, password, _ := r.BasicAuth()
		switch {
		case !strings.Contains(r.URL.Path, "/info/lfs/"):
			return w
		case password != lfsToken && r.Header.Get("Authorization") != "RemoteAuth "+lfsToken:
			w.Header().Set("LFS-Authenticate", `Basic realm="test"`)
			http.Error(w, `{"message": "credentials needed"}`, http.StatusUnauthorized)
		case r.Method == http.MethodPost:
			s.serveBatch(w, r)
		default:
			s.serveObject(w, r)
		}
		return nil
	})
	return s
}

func (s *lfsServer) objectFile(oid string) string {
	return filepath.Join(s.Bare, "lfs", "objects", oid[:2], oid[2:4], oid)
}

func (s *lfsServer) serveObject(w http.ResponseWriter, r *http.Request) {
	s.downloads.Add(1)
	http.ServeFile(w, r, s.objectFile(path.Base(r.URL.Path)))
}

func (s *lfsServer) serveBatch(w http.ResponseWriter, r *http.Request) {
	s.batches.Add(1)
	var batch struct {
		Operation string           `json:"operation,omitempty"`
		Objects   []map[string]any `json:"objects"`
	}
	if json.NewDecoder(r.Body).Decode(&batch) != nil || batch.Operation != "download" || len(batch.Objects) > 100 ||
		r.URL.Path != "/repo.git/info/lfs/objects/batch" || r.Header.Get("Accept") != "application/vnd.git-lfs+json" {
		w.WriteHeader(http.StatusUnprocessableEntity)
		return
	}
	for _, object := range batch.Objects {
		oid := object["oid"].(string)
		link := map[string]any{"href": s.url + "/info/lfs/objects/" + oid}
		if s.link != nil {
			link = s.link(oid)
		}
		if _, err := os.Stat(s.objectFile(oid)); err == nil {
			object["actions"] = map[string]any{"download": link}
		} else {
			object["error"] = map[string]any{"code": http.StatusNotFound, "message": "Object does not exist"}
		}
	}
	batch.Operation = ""
	w.Header().Set("Content-Type", "application/vnd.git-lfs+json")
	_ = json.NewEncoder(w).Encode(batch)
}

func lfsPointer(oid string, size int) string {
	return fmt.Sprintf("version https://git-lfs.github.com/spec/v1\noid sha256:%s\nsize %d\n", oid, size)
}

// writeLFS writes a pointer to the work tree and its object to the store, and returns the object's file.
func (s *lfsServer) writeLFS(name, content string) string {
	oid := fmt.Sprintf("%x", sha256.Sum256([]byte(content)))
	s.Write(name, lfsPointer(oid, len(content)))
	s.check(os.MkdirAll(filepath.Dir(s.objectFile(oid)), 0o755))
	s.check(os.WriteFile(s.objectFile(oid), []byte(content), 0o644))
	return s.objectFile(oid)
}

func (s *lfsServer) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// The git-lfs program writes the pointers and the store, and shows that the test server follows the protocol.
func TestLFSFilesMatchThoseOfGitLFS(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "git-lfs")
	s := newLFSServer(t)
	want := map[string]file{"a.bin": {0o644, strings.Repeat("large", 1000)}, "run.bin": {0o755, "#!/bin/sh\n"}, "empty.bin": {0o644, ""}}
	s.Run("lfs", "install", "--local")
	s.Write(".gitattributes", "*.bin filter=lfs -text\n")
	for name, f := range want {
		s.Write("site/"+name, f.content)
		s.check(os.Chmod(filepath.Join(s.Dir, "site", name), os.FileMode(f.mode)))
	}
	s.Commit("large files")
	if blob := s.Run("show", "HEAD:site/a.bin"); !strings.HasPrefix(blob, "version ") {
		t.Fatalf("git committed %.20q, want a pointer", blob)
	}
	s.Run("-c", "lfs.storage="+t.TempDir(), "lfs", "fetch", strings.Replace(s.url, "://", "://git:"+lfsToken+"@", 1), "main")
	if got := s.downloads.Load(); got != 2 {
		t.Fatalf("git lfs fetch downloaded %d objects, want 2", got)
	}

	ssh := testenv.GitSSH(t, filepath.Dir(s.Bare))
	ssh.Responses.Store("git-lfs-authenticate /repo.git download",
		fmt.Sprintf(`{"href": "%s/info/lfs", "header": {"Authorization": "RemoteAuth %s"}, "expires_in": 60}`, s.url, lfsToken))
	for transport, request := range map[string]clone.Request{
		"http":  {Repository: s.url, Credential: lfsCredential},
		"ssh":   {Repository: ssh.URL("repo.git"), Credential: ssh.Credential()},
		"local": {Repository: s.Bare, AllowLocal: true},
	} {
		c := mustClone(t, request)
		if data, err := c.Read("site/run.bin"); err != nil || string(data) != want["run.bin"].content {
			t.Errorf("%s: Read = %q, %v, want the object", transport, data, err)
		}
		if got := unpack(t, mustPackDir(t, c, "site")); !maps.Equal(got, want) {
			t.Errorf("%s: files = %.40v, want %.40v", transport, got, want)
		}
	}
}

func TestLFSDownloadsEachNeededObjectOnce(t *testing.T) {
	t.Parallel()
	s := newLFSServer(t)
	for i := range 300 {
		s.writeLFS(fmt.Sprint("site/", i), fmt.Sprint("content ", i/2))
	}
	s.writeLFS("other/file", "not needed")
	s.Commit("many files")
	c := mustClone(t, clone.Request{Repository: s.url, Credential: lfsCredential})
	for range 2 {
		if got := unpack(t, mustPackDir(t, c, "site"))["299"].content; got != "content 149" {
			t.Errorf("content = %q, want %q", got, "content 149")
		}
	}
	if batches, downloads := s.batches.Load(), s.downloads.Load(); batches != 2 || downloads != 150 {
		t.Errorf("%d batches and %d downloads, want 2 and 150", batches, downloads)
	}
}

func TestLFSCredentialStaysWithItsServer(t *testing.T) {
	t.Parallel()
	for name, configure := range map[string]func(s *lfsServer, other string){
		"link": func(s *lfsServer, other string) {
			s.link = func(oid string) map[string]any { return map[string]any{"href": other + "/" + oid} }
		},
		"redirect": func(s *lfsServer, other string) {
			redirect := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				http.Redirect(w, r, other+r.URL.Path, http.StatusFound)
			}))
			s.t.Cleanup(redirect.Close)
			s.link = func(oid string) map[string]any {
				return map[string]any{"href": redirect.URL + "/" + oid + "?key=" + lfsToken, "header": map[string]string{"authorization": "x", "X-Key": lfsToken}}
			}
		},
		"lfsconfig": func(s *lfsServer, other string) {
			s.Write(".lfsconfig", "[lfs]\n\turl = "+other+"/repo.git/info/lfs\n")
			s.link = func(oid string) map[string]any { return map[string]any{"href": other + "/" + oid} }
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newLFSServer(t)
			other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Authorization") != "" || strings.Contains(fmt.Sprint(r.Header), lfsToken) {
					t.Errorf("the other server received %v, want no credential", r.Header)
				}
				if r.Method == http.MethodPost {
					s.serveBatch(w, r)
				} else {
					s.serveObject(w, r)
				}
			}))
			t.Cleanup(other.Close)
			configure(s, other.URL)
			s.writeLFS("site/a", "content")
			s.Commit("a large file")
			c := mustClone(t, clone.Request{Repository: s.url, Credential: lfsCredential})
			if got := unpack(t, mustPackDir(t, c, "site"))["a"].content; got != "content" {
				t.Errorf("content = %q, want %q", got, "content")
			}
		})
	}
}

func TestLFSFailures(t *testing.T) {
	t.Parallel()
	s := newLFSServer(t)
	s.writeLFS("good/a", "good")
	s.check(os.Remove(s.writeLFS("missing/a", "missing")))
	for name, stored := range map[string]string{"altered": "ALTERED", "short": "sho", "long": "long and more"} {
		s.check(os.WriteFile(s.writeLFS(name+"/a", name), []byte(stored), 0o644))
	}
	oid := strings.Repeat("0", 64)
	s.Write("huge/a", lfsPointer(oid, 1<<63-1))
	s.Write("sum/0", lfsPointer(oid, 3<<30))
	s.Write("sum/a", lfsPointer(strings.Repeat("1", 64), 3<<30))
	s.Write("sizes/0", lfsPointer(oid, 1))
	s.Write("sizes/a", lfsPointer(oid, 2))
	s.Write("malformed/a", lfsPointer("../../x", 1))
	s.Write("extension/a", strings.Replace(lfsPointer(oid, 1), "oid", "ext-0-zip sha256:"+oid+"\noid", 1))
	s.Commit("broken files")
	expect := func(request clone.Request, dir, reason, message string) {
		t.Helper()
		_, err := mustClone(t, request).Entries(dir)
		if reasonCode(err) != reason || !strings.Contains(err.Error(), message) || strings.Contains(err.Error(), lfsToken) {
			t.Errorf("%s: error = %v (%s), want %s with %q", dir, err, reasonCode(err), reason, message)
		}
	}
	request := clone.Request{Repository: s.url, Credential: lfsCredential}
	expect(request, "missing", clone.ReasonLFSUnavailable, "Object does not exist")
	for _, dir := range []string{"altered", "short", "long"} {
		expect(request, dir, clone.ReasonLFSUnavailable, dir+"/a: the Git LFS object does not match")
	}
	for dir, reason := range map[string]string{
		"huge": clone.ReasonTooLarge, "sum": clone.ReasonTooLarge, "sizes": clone.ReasonLFS, "malformed": clone.ReasonLFS, "extension": clone.ReasonLFS,
	} {
		expect(request, dir, reason, dir+"/a")
	}
	expect(clone.Request{Repository: s.url}, "good", clone.ReasonAuthentication, "credentials needed")
	for address, message := range map[string]string{s.Bare: "a path on the builder's machine", "https://u:" + lfsToken + "@lfs.example/x": "password"} {
		s.Write(".lfsconfig", "[lfs]\nurl = "+address+"\n")
		s.Commit("another server")
		expect(request, "good", clone.ReasonLFSUnavailable, message)
	}
}
