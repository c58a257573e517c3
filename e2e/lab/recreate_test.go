package lab

import (
	"crypto/x509"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/lab/labtest"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

const (
	describedSecret = "only-in-the-encrypted-file"
	// gitServer stands for the address of a lab's Git server, which can differ between labs.
	gitServer = "GIT_SERVER"
)

// TestLongRepositoryRecreatesAServingMesh has two labs of its own, one after the other.
func TestLongRepositoryRecreatesAServingMesh(t *testing.T) {
	labtest.SkipIfUnavailable(t)
	sops := testenv.RequireSOPS(t)
	testenv.UseNewAgeKey(t)
	f := fleet{TB: t}
	work := t.TempDir()
	f.must(os.CopyFS(work, os.DirFS("testdata/described")))
	f.runGit(work, "init", "-q")
	secrets := filepath.Join(work, "secrets.env")
	f.must(os.WriteFile(secrets, []byte("KEY="+describedSecret+"\nURL=http://127.0.0.1:9/unused\n"), 0o600))
	f.must(exec.Command(sops, "--encrypt", "--in-place", secrets).Run())
	handwritten, err := os.ReadFile(filepath.Join(work, "mesh.json"))
	f.must(err)

	var exported string
	configured := t.Run("first mesh", func(t *testing.T) {
		exported = newBlankMesh(t, work, sops).release(string(handwritten))
		wantEveryKindOfEntry(t, exported)
	})
	if !configured {
		return
	}
	t.Run("blank mesh", func(t *testing.T) {
		m := newBlankMesh(t, work, sops)
		if got := m.release(exported); got != exported {
			t.Errorf("export = %s\nwant %s", got, exported)
		}
		m.runMesh("apply", "--behind", "--prune", "--dry-run", "--exit-code")
	})
}

func wantEveryKindOfEntry(t *testing.T, exported string) {
	t.Helper()
	parsed, err := schema.ParseMesh("mesh.json", []byte(exported))
	if err != nil {
		t.Fatal(err)
	}
	for field, value := range reflect.ValueOf(*parsed).Fields() {
		if value.IsZero() || (value.Kind() == reflect.Slice && value.Len() == 0) {
			t.Errorf("the export has no %s, want every kind of entry", field.Name)
		}
	}
}

// blankMesh is a new mesh of three nodes, whose operator has sops.
type blankMesh struct{ sites }

func newBlankMesh(t *testing.T, work, sops string) blankMesh {
	f := newFleet(t, startOwnLab(t, "blank", 3))
	f.must(f.lab.InstallMesh(t.Context()))
	f.must(exec.Command("install", "-D", sops, f.operator.Path("/root/bin/sops")).Run())
	return blankMesh{sites{shop: shop{f, work, "http://" + f.git.Address + "/described.git", x509.NewCertPool(), []*lab.Machine{f.m2, f.m3}}}}
}

// release commits a mesh.json, runs the loop once, checks the applications, and returns the export.
func (m blankMesh) release(document string) string {
	m.write("mesh.json", strings.ReplaceAll(document, gitServer, m.git.Address))
	m.commitAll("Describe the mesh")
	m.runMesh("repo", "add", m.url, "--state")
	m.Log(m.mustRun(m.operator, "sh", "-c", `PATH=/root/bin:$PATH SOPS_AGE_KEY=$0 mesh apply --behind -y`, os.Getenv("SOPS_AGE_KEY")))
	m.runMesh("build", "--behind")
	m.Log(m.runMesh("push", "--behind", "-y"))
	m.roots.AppendCertsFromPEM([]byte(m.runMesh("cert", "ca")))
	for _, node := range m.nodes {
		m.wantPage(node, "blog", "hello")
		m.wantPage(node, "news", "hello")
		m.wantPage(node, "team:"+describedSecret+"@shop", "dark "+describedSecret+" "+describedSecret+" postgres")
		if page, err := m.get(node, "shop", "/"); err == nil {
			m.Errorf("shop through %s without its password = %q, want a refusal", node.Name, page)
		}
	}
	return strings.ReplaceAll(m.runMesh("export"), m.git.Address, gitServer)
}

func (m blankMesh) wantPage(node *lab.Machine, site, prefix string) {
	m.Helper()
	if got := m.awaitFile(node, site, "/"); !strings.HasPrefix(got, prefix) {
		m.Errorf("page of %s through %s = %q, want %q", site, node.Name, got, prefix)
	}
}
