package bare

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// The builder must produce the same manifests as the installer's initial build. --verify forces it to build
// from scratch.
func TestBuilderReproducesInitBuild(t *testing.T) {
	m := sharedMachine(t)
	m.runMesh("behind", "--exit-code")
	for _, module := range []string{"controller", "catalogue", "builder"} {
		before := m.installerBuildResult(module).Digest
		if output := m.runMesh("build", module, "--verify"); !strings.Contains(output, before[:len("sha256:")+12]) {
			t.Errorf("rebuild of %s: want manifest %s, got:\n%s", module, before, output)
		}
	}
}

func (m machine) readFirstAndCurrentDeclarations() (first, current schema.Declaration) {
	m.Helper()
	m.readJSON(&first, "genesis", "first.json")
	m.readJSON(&current, "node", "state", "declaration.json")
	return first, current
}

// builderRegistryClient returns a registry client with the builder's credential.
func (m machine) builderRegistryClient() *registry.Client {
	m.Helper()
	var credential schema.Credential
	m.readJSON(&credential, "node", "etc", "mesh", "builder", "secrets", "artifact-store.json")
	return m.registryClient(credential.Password)
}

func (m machine) registryClient(token string) *registry.Client {
	m.Helper()
	_, current := m.readFirstAndCurrentDeclarations()
	var at schema.ArtifactStore
	if err := json.Unmarshal(current.Host.Config[schema.ConfigArtifactStore], &at); err != nil {
		m.Fatal(err)
	}
	m.allowTestProcess()
	client, err := registry.NewClient(registry.Config{URL: at.URL, CA: at.CA, Fingerprint: at.Fingerprint, Token: token})
	if err != nil {
		m.Fatal(err)
	}
	m.Cleanup(client.Close)
	return client
}

// checkImageInRegistry checks that image is pinned to a manifest in the mesh's registry.
func (m machine) checkImageInRegistry(client *registry.Client, image string) {
	m.Helper()
	repository, digest, pinned := strings.Cut(strings.TrimPrefix(image, schema.RegistryName+"/"), "@")
	if !pinned || !strings.HasPrefix(image, schema.RegistryName+"/") {
		m.Errorf("%s is not pinned to a digest in the mesh's registry", image)
		return
	}
	if err := client.Resolve(m.Context(), repository, digest); err != nil {
		m.Errorf("%s: %v", image, err)
	}
}

func imagesByResource(declaration schema.Declaration) map[string]string {
	found := map[string]string{}
	for _, resource := range declaration.Resources {
		if resource.Image != "" {
			found[resource.ID] = resource.Image
		}
	}
	return found
}

func TestPostgresAndBrokerRunAsModules(t *testing.T) {
	m := sharedMachine(t)
	client := m.builderRegistryClient()
	_, current := m.readFirstAndCurrentDeclarations()
	for _, module := range []string{"postgres", "broker"} {
		if current.Modules[module] == "" {
			t.Errorf("module %s is not in the node's declaration", module)
		}
		m.checkImageInRegistry(client, imagesByResource(current)[module+"/server"])
	}
}

// Each running image belongs to a module whose manifest records its upstream image or source commit.
func TestEveryDeclaredImageHasAnOrigin(t *testing.T) {
	m := sharedMachine(t)
	client := m.builderRegistryClient()
	_, current := m.readFirstAndCurrentDeclarations()
	for id, image := range imagesByResource(current) {
		m.checkImageInRegistry(client, image)
		module, name, _ := strings.Cut(id, "/")
		if id == "builder/buildkit-files" {
			name = "supervisor"
		}
		built := m.installerBuildResult(module).Manifest
		artifact, ok := built.Artifacts[name]
		switch {
		case !ok || !strings.HasSuffix(image, "@"+cmp.Or(artifact.Image, artifact.Digest)):
			t.Errorf("%s runs %s, which is not in its manifest", id, image)
		case artifact.Kind == schema.KindUpstream && (artifact.Upstream == nil || artifact.Upstream.Reference == ""):
			t.Errorf("%s has no upstream reference: %+v", id, artifact)
		case built.Source.Repository == "" || built.Source.Path == "" || built.Source.Commit == "":
			t.Errorf("%s has an incomplete source: %+v", id, built.Source)
		}
	}
}

func TestCarriedImagesKeepTheirDigests(t *testing.T) {
	m := sharedMachine(t)
	client := m.builderRegistryClient()
	first, _ := m.readFirstAndCurrentDeclarations()
	digests, seen := m.carriedDigests(), 0
	for _, image := range imagesByResource(first) {
		m.checkImageInRegistry(client, image)
		for _, digest := range digests {
			if strings.HasSuffix(image, "@"+digest) {
				seen++
			}
		}
	}
	if seen != 3 {
		t.Errorf("first declaration uses %d carried digests, want 3: registry, PostgreSQL and broker", seen)
	}
}

// verifiedComponents returns the components that mesh-genesis verify reports as ok.
func (m machine) verifiedComponents() []string {
	m.Helper()
	out, err := m.runGenesis("verify")
	if err != nil {
		m.Fatalf("verify: %v\n%s", err, out)
	}
	var ok []string
	for line := range strings.Lines(out) {
		if fields := strings.Fields(line); len(fields) == 3 && fields[0] == "ok" && strings.HasPrefix(fields[2], "sha256:") {
			ok = append(ok, fields[1])
		}
	}
	return ok
}

func TestVerifyCoversController(t *testing.T) {
	m := sharedMachine(t)
	_, current := m.readFirstAndCurrentDeclarations()
	m.checkImageInRegistry(m.builderRegistryClient(), imagesByResource(current)["controller/server"])
	if !slices.Contains(m.verifiedComponents(), "controller") {
		t.Error("verify does not report the controller as ok")
	}
}

func TestVerifyCoversOtherComponents(t *testing.T) {
	m := sharedMachine(t)
	verified := m.verifiedComponents()
	for _, component := range []string{"catalogue", "builder", "registry", "postgres", "broker"} {
		if !slices.Contains(verified, component) {
			t.Errorf("%s is not among the verified components %v", component, verified)
		}
	}
}

// allowTestProcess opens the internal ports to the lab's network, from which the test connects.
func (m machine) allowTestProcess() {
	m.Helper()
	m.runMesh("network", "allow", m.m1.Address[:strings.LastIndex(m.m1.Address, ".")]+".0/24")
}

// connectDatabase connects to the mesh's database as superuser.
func (m machine) connectDatabase() *pgx.Conn {
	m.Helper()
	password, err := os.ReadFile(m.m1.Path(installation + "/genesis/keys/superuser"))
	if err != nil {
		m.Fatal(err)
	}
	m.allowTestProcess()
	conn, err := pgx.Connect(m.Context(), "postgres://postgres:"+string(password)+"@"+m.m1.Address+":5432/mesh")
	if err != nil {
		m.Fatal(err)
	}
	m.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

// An image ID has the same format as a manifest digest, but `mesh-genesis verify` must tell them apart. The
// test replaces the controller image's digest with its image ID in the node's stored report. It pauses
// mesh-host first, so that no new report overwrites the change.
func TestVerifyRejectsImageID(t *testing.T) {
	m := sharedMachine(t)
	_, current := m.readFirstAndCurrentDeclarations()
	_, digest, _ := strings.Cut(imagesByResource(current)["controller/server"], "@")
	inspected, err := m.m1.Command(t.Context(), "sh", "-c", "docker inspect --format '{{.Image}}' $(docker ps -q --filter label=mesh.module=controller)").Output()
	if err != nil {
		t.Fatal(err)
	}
	config := strings.TrimSpace(string(inspected))
	if config == digest || !strings.HasPrefix(config, "sha256:") {
		t.Fatalf("manifest %s has image ID %q, want a different sha256 value", digest, config)
	}
	database := m.connectDatabase()
	if err := m.m1.Signal(t.Context(), "STOP", "mesh-host"); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := m.m1.Signal(context.Background(), "CONT", "mesh-host"); err != nil {
			t.Error(err)
		}
		m.waitFor("the host replaces the modified report", func() bool {
			_, err := m.runGenesis("verify")
			return err == nil
		})
	}()
	var out string
	// A report that was sent before the pause can still arrive, and overwrite the change.
	m.waitFor("the modified report is still stored after verify", func() (unchanged bool) {
		var received time.Time
		if err := database.QueryRow(t.Context(), `
UPDATE mesh.reports SET body = replace(body::text, $1, $2)::jsonb WHERE node = 'n1'
RETURNING received_at`, digest, config).Scan(&received); err != nil {
			t.Fatalf("modify the stored report: %v", err)
		}
		out, err = m.runGenesis("verify")
		if err := database.QueryRow(t.Context(), `SELECT received_at = $1 FROM mesh.reports WHERE node = 'n1'`, received).Scan(&unchanged); err != nil {
			t.Fatal(err)
		}
		return unchanged
	})
	if err == nil || !strings.Contains(out, "controller runs image \""+config) {
		t.Errorf("verify: err = %v, want a failure that names the image ID\n%s", err, out)
	}
}

// After a power cut, and still without a network, the mesh must pass verification, build and push.
func TestAirGappedMeshSurvivesPowerCut(t *testing.T) {
	m := sharedMachine(t)
	if err := m.m1.Kill(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	start := time.Now()
	if err := m.m1.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if err := hidePrograms(ctx, m.m1); err != nil {
		t.Fatal(err)
	}
	m.waitFor("the builder reconnects", func() bool {
		out, err := m.m1.Command(ctx, "mesh", "builder", "ls").Output()
		return err == nil && strings.Contains(string(out), "  connected  ")
	})
	t.Logf("recovered after %s", time.Since(start).Round(100*time.Millisecond))
	if verified := m.verifiedComponents(); len(verified) != 6 {
		t.Errorf("verified components = %v, want 6", verified)
	}
	m.commitAndBuildDockerfileModule("rebooted")
	m.addRepositoryWithArchiveModule()
	m.runMesh("build", "--behind")
	m.runMesh("assign", "alone", "--node", "n1")
	m.runMesh("push", "n1", "-y")
	if text, err := os.ReadFile(m.m1.Path(installation + "/node/srv/alone/text.txt")); err != nil || string(text) != "on its own\n" {
		t.Errorf("deployed file = %q, %v; want the committed text", text, err)
	}
}

// addRepositoryWithArchiveModule creates a repository on the lab's Git server and adds it to the mesh. It
// holds one module, named "alone", which deploys an archive.
func (m machine) addRepositoryWithArchiveModule() {
	m.Helper()
	git, err := shared.Lab.Machine("git")
	if err != nil {
		m.Fatal(err)
	}
	const script = `set -e
cd "$(mktemp -d)" && git init -q --initial-branch=main
mkdir files && echo "on its own" >files/text.txt && date +%s >files/date
cat >module.json <<'EOF'
{
  "name": "alone",
  "artifacts": { "files": { "kind": "archive", "path": "files" } },
  "resources": [{ "id": "files", "type": "archive", "artifact": "files", "path": "/srv/alone" }]
}
EOF
git add -A && git commit -qm "Alone" && git push -qf http://git/alone.git HEAD:main`
	if err := runCommand(git.Command(m.Context(), "sh", "-c", script)); err != nil {
		m.Fatal(err)
	}
	m.runMesh("repo", "add", "http://git/alone.git")
	m.waitFor("the catalogue sees the commit", func() bool { return strings.Contains(m.runMesh("behind"), "alone") })
}
