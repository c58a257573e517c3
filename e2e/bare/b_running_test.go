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

// The mesh's builder makes everything anew at the same commit, twice, and publishes the same manifests.
func TestS1_157_TheOrdinaryBuilderGivesWhatTheInitBuilderGave(t *testing.T) {
	m := theMachine(t)
	m.mesh("behind", "--exit-code")
	for _, module := range []string{"controller", "catalogue", "builder"} {
		before := m.arrived(module).Digest
		if said := m.mesh("build", module, "--verify"); !strings.Contains(said, before[:len("sha256:")+12]) {
			t.Errorf("%s has manifest %s, and built again:\n%s", module, before, said)
		}
	}
}

// declared is what the node was told: at first, and now.
func (m machine) declared() (first, now schema.Declaration) {
	m.Helper()
	m.read(&first, "genesis", "first.json")
	m.read(&now, "node", "state", "declaration.json")
	return first, now
}

// store reads the mesh's own registry, as its builder does.
func (m machine) store() *registry.Client {
	m.Helper()
	var credential schema.Credential
	m.read(&credential, "node", "etc", "mesh", "builder", "secrets", "artifact-store.json")
	return m.registry(credential.Password)
}

func (m machine) registry(token string) *registry.Client {
	m.Helper()
	_, now := m.declared()
	var at schema.ArtifactStore
	if err := json.Unmarshal(now.Host.Config[schema.ConfigArtifactStore], &at); err != nil {
		m.Fatal(err)
	}
	client, err := registry.NewClient(registry.Config{URL: at.URL, CA: at.CA, Fingerprint: at.Fingerprint, Token: token})
	if err != nil {
		m.Fatal(err)
	}
	m.Cleanup(client.Close)
	return client
}

// resolves says that an image of a declaration is a manifest in the mesh's registry.
func (m machine) resolves(client *registry.Client, image string) {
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

func images(declaration schema.Declaration) map[string]string {
	found := map[string]string{}
	for _, resource := range declaration.Resources {
		if resource.Image != "" {
			found[resource.ID] = resource.Image
		}
	}
	return found
}

func TestS1_151_PostgreSQLAndBrokerRunFromTheMeshsRegistryAsModules(t *testing.T) {
	m := theMachine(t)
	client := m.store()
	_, now := m.declared()
	for _, module := range []string{"postgres", "broker"} {
		if now.Modules[module] == "" {
			t.Errorf("%s is no module of the node", module)
		}
		m.resolves(client, images(now)[module+"/server"])
	}
}

// Everything that runs is of a module, whose manifest says which public image or which commit it was
// made of.
func TestS1_160_EverythingDeclaredIsUpstreamByDigestOrBuiltFromARepository(t *testing.T) {
	m := theMachine(t)
	client := m.store()
	_, now := m.declared()
	for id, image := range images(now) {
		m.resolves(client, image)
		module, name, _ := strings.Cut(id, "/")
		if id == "builder/buildkit-files" {
			name = "supervisor"
		}
		built := m.arrived(module).Manifest
		artifact, ok := built.Artifacts[name]
		switch {
		case !ok || !strings.HasSuffix(image, "@"+cmp.Or(artifact.Image, artifact.Digest)):
			t.Errorf("%s runs %s, which its manifest does not have", id, image)
		case artifact.Kind == schema.KindUpstream && (artifact.Upstream == nil || artifact.Upstream.Reference == ""):
			t.Errorf("%s is from nowhere: %+v", id, artifact)
		case built.Source.Repository == "" || built.Source.Path == "" || built.Source.Commit == "":
			t.Errorf("%s is of no source: %+v", id, built.Source)
		}
	}
}

func TestS1_164_WhatWasCarriedGoesByItsDigestInTheMeshsRegistry(t *testing.T) {
	m := theMachine(t)
	client := m.store()
	first, _ := m.declared()
	digests, seen := m.images(), 0
	for _, image := range images(first) {
		m.resolves(client, image)
		for _, digest := range digests {
			if strings.HasSuffix(image, "@"+digest) {
				seen++
			}
		}
	}
	if seen != 3 {
		t.Errorf("%d of registry, PostgreSQL and broker are in the first declaration by the digest they were carried with", seen)
	}
}

// proved are the components that verify finds well.
func (m machine) proved() []string {
	m.Helper()
	out, err := m.genesis("verify")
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

func TestS1_166_TheRunningControllerIsPinnedToADigestOfTheMeshsRegistry(t *testing.T) {
	m := theMachine(t)
	_, now := m.declared()
	m.resolves(m.store(), images(now)["controller/server"])
	if !slices.Contains(m.proved(), "controller") {
		t.Error("verify does not say so")
	}
}

func TestS1_167_EveryOtherComponentIsPinnedByTheSameCheck(t *testing.T) {
	m := theMachine(t)
	proved := m.proved()
	for _, component := range []string{"catalogue", "builder", "registry", "postgres", "broker"} {
		if !slices.Contains(proved, component) {
			t.Errorf("%s is not among %v", component, proved)
		}
	}
}

// database is the mesh's own, as its administrator.
func (m machine) database() *pgx.Conn {
	m.Helper()
	password, err := os.ReadFile(m.m1.Path(installation + "/genesis/keys/superuser"))
	if err != nil {
		m.Fatal(err)
	}
	conn, err := pgx.Connect(m.Context(), "postgres://postgres:"+string(password)+"@"+m.m1.Address+":5432/mesh")
	if err != nil {
		m.Fatal(err)
	}
	m.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

// The id of an image has the shape of a digest. A report that says that the controller runs one is
// put where the host's was, which stands still meanwhile.
func TestS1_168_AComponentPinnedToAnImageIDFailsTheProof(t *testing.T) {
	m := theMachine(t)
	_, now := m.declared()
	_, digest, _ := strings.Cut(images(now)["controller/server"], "@")
	inspected, err := m.m1.Command(t.Context(), "sh", "-c", "docker inspect --format '{{.Image}}' $(docker ps -q --filter label=mesh.module=controller)").Output()
	if err != nil {
		t.Fatal(err)
	}
	config := strings.TrimSpace(string(inspected))
	if config == digest || !strings.HasPrefix(config, "sha256:") {
		t.Fatalf("the image of %s has the id %q", digest, config)
	}
	if err := m.m1.Signal(t.Context(), "STOP", "mesh-host"); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := m.m1.Signal(context.Background(), "CONT", "mesh-host"); err != nil {
			t.Error(err)
		}
		m.until("the host's own report takes the place of that", func() bool {
			_, err := m.genesis("verify")
			return err == nil
		})
	}()
	tag, err := m.database().Exec(t.Context(), `UPDATE mesh.reports SET body = replace(body::text, $1, $2)::jsonb WHERE node = 'n1'`, digest, config)
	if err != nil || tag.RowsAffected() != 1 {
		t.Fatalf("inject: %v, %v", tag, err)
	}
	out, err := m.genesis("verify")
	if err == nil || !strings.Contains(out, "controller runs \""+config) {
		t.Errorf("verify: %v\n%s", err, out)
	}
}

// The outside is cut off all the time. Everything ends at once, as when power fails, and comes back;
// then the mesh builds, pushes and proves itself as before.
func TestAMeshThatReachesNothingComesBackWhole(t *testing.T) {
	m := theMachine(t)
	if err := m.m1.Kill(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	began := time.Now()
	if err := m.m1.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if err := bare(ctx, m.m1); err != nil {
		t.Fatal(err)
	}
	m.until("the builder takes work again", func() bool {
		out, err := m.m1.Command(ctx, "mesh", "builder", "ls").Output()
		return err == nil && strings.Contains(string(out), "taking work")
	})
	t.Logf("back after %s", time.Since(began).Round(100*time.Millisecond))
	if proved := m.proved(); len(proved) != 6 {
		t.Errorf("proved are %v", proved)
	}
	m.buildDockerfile("rebooted")
	m.commit()
	m.mesh("build", "--behind")
	m.mesh("assign", "alone", "--node", "n1")
	m.mesh("push", "n1", "-y")
	if text, err := os.ReadFile(m.m1.Path(installation + "/node/srv/alone/text.txt")); err != nil || string(text) != "on its own\n" {
		t.Errorf("the module's file: %q, %v", text, err)
	}
}

// commit has the mesh watch a module alone, from the lab's git server.
func (m machine) commit() {
	m.Helper()
	git, err := raised.Lab.Machine("git")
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
	if err := run(git.Command(m.Context(), "sh", "-c", script)); err != nil {
		m.Fatal(err)
	}
	m.mesh("repo", "add", "http://git/alone.git")
	m.until("the catalogue sees the commit", func() bool { return strings.Contains(m.mesh("behind"), "alone") })
}
