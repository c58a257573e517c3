package git

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/git/giturl"
)

func FuzzParseLFSPointer(f *testing.F) {
	pointer := "version https://git-lfs.github.com/spec/v1\noid sha256:" + strings.Repeat("ab", 32) + "\nsize 12\n"
	for _, seed := range []string{pointer, pointer[:60], pointer + "x", strings.ReplaceAll(pointer, "\n", "\r\n"), strings.Replace(pointer, "12", "-1", 1)} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		object, err := ParseLFSPointer(data)
		if object == nil {
			return
		}
		if hash, hexErr := hex.DecodeString(object.OID); err != nil || hexErr != nil || len(hash) != 32 || object.Size < 0 {
			t.Fatalf("ParseLFSPointer(%q) = %+v, %v, want a SHA-256 and a size", data, object, err)
		}
		again, err := ParseLFSPointer(fmt.Appendf(nil, "version https://git-lfs.github.com/spec/v1\noid sha256:%s\nsize %d\n", object.OID, object.Size))
		if err != nil || *again != *object {
			t.Fatalf("the canonical pointer of %+v parses as %+v, %v", object, again, err)
		}
	})
}

func TestCheckLFSLink(t *testing.T) {
	t.Parallel()
	for link, allowed := range map[string]bool{
		"https://store.example/x?signature=1": true, "http://git.example/x": false, "file:///objects/x": false, "/relative": false, "https://": false,
	} {
		if err := checkLFSLink("https://git.example/app.git/info/lfs", link); (err == nil) != allowed {
			t.Errorf("checkLFSLink(%s) = %v, want allowed: %t", link, err, allowed)
		}
	}
}

func TestLFSUsesTheCredentialsCAForItsServerOnly(t *testing.T) {
	t.Parallel()
	const content = "large file"
	object := LFSObject{OID: fmt.Sprintf("%x", sha256.Sum256([]byte(content))), Size: int64(len(content)), Path: "model.bin"}
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, content) }))
	defer store.Close()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"objects": [{"oid": %q, "actions": {"download": {"href": %q}}}]}`, object.OID, store.URL)
	}))
	defer server.Close()
	// An upgraded mesh keeps its http URLs when its git server starts to require TLS.
	address, err := giturl.Parse("http://" + server.Listener.Addr().String() + "/app.git")
	if err != nil {
		t.Fatal(err)
	}
	client, err := New(Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	source, dir := LFSSource{URL: address, Credential: &Credential{Password: "token", CA: string(ca)}}, t.TempDir()
	if err := client.DownloadLFS(t.Context(), source, []LFSObject{object}, dir, func(int) {}); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(dir, object.OID)); err != nil || string(got) != content {
		t.Errorf("object = %q, %v, want %q", got, err, content)
	}
}
