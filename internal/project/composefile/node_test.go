package composefile

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"

	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// node deploys imported modules to an in-process Mesh host. It builds their images with Docker instead of a
// Mesh builder.
type node struct {
	docker
	host       *host.Host
	identity   host.Identity
	key        ed25519.PrivateKey
	server     *registrytest.Registry
	client     *registry.Client
	generation int64
}

func newNode(d docker) *node {
	t := d.t
	public, key, err := ed25519.GenerateKey(nil)
	must(t, err)
	n := &node{docker: d, key: key, server: registrytest.Start(t)}
	n.client = n.server.Client(t)
	root := host.NewLayout(t.TempDir())
	config := host.Config{Mesh: "test", Node: d.name, DeclarationKey: public, Engine: d.address, ProxyPort: testenv.FreePort(t), Version: "test"}
	testenv.ShareLoopback(t, d.address, config.ProxyPort)
	n.identity, err = host.LoadIdentity(root)
	must(t, err)
	n.host, err = host.Open(config, root, slog.New(slog.NewTextHandler(t.Output(), nil)))
	must(t, err)
	var serving sync.WaitGroup
	serving.Go(func() { n.host.Serve(t.Context()) })
	t.Cleanup(func() {
		serving.Wait()
		defer n.host.Close()
		must(t, n.host.Destroy(context.Background()))
	})
	return n
}

// deploy imports a Compose file, supplies the secrets that the import's warnings ask for, and applies the
// module.
func (n *node) deploy(file string) {
	t := n.t
	result, err := importFile(t, file)
	must(t, err)
	n.apply(n.buildManifest(result), n.sealRequestedSecrets(result.Notes), nil)
}

func (n *node) apply(manifest schema.Manifest, secrets []compose.Secret, config []compose.Variable) {
	t := n.t
	out, err := compose.Compose(compose.Input{
		Node: n.name, Secrets: secrets, Config: map[string][]compose.Variable{"shop": config},
		Mesh: compose.Mesh{
			Nodes: []compose.Node{{Name: n.name, Fingerprint: n.identity.Public(n.name).Fingerprint,
				Capabilities: []string{"container-runtime"}}},
			Assignments: []compose.Assignment{{Module: "shop", Node: n.name}},
			Manifests:   map[string]compose.Manifest{"shop": {Digest: schema.Digest(mustMarshalJSON(t, manifest)), Document: manifest}},
		},
		ArtifactStore: &schema.ArtifactStore{
			URL: n.server.URL, CA: n.server.CA, Fingerprint: n.server.Fingerprint,
			Token: new(n.sealSecret("host", "token", []byte(n.server.Token("*", registry.ActionPull)))),
		},
	})
	if err != nil || len(out.Blocked) > 0 {
		t.Fatalf("compose the declaration: %v, blocked %+v", err, out.Blocked)
	}
	n.generation++
	out.Declaration.Epoch, out.Declaration.Generation = 1, n.generation
	must(t, pki.SignDeclaration(n.key, &out.Declaration))
	must(t, n.host.Accept("declaration.json", mustMarshalJSON(t, out.Declaration)))
	if outcome, cause, err := n.host.Converge(t.Context()); outcome != host.OutcomeApplied {
		t.Fatalf("outcome = %s (%s, %v), want applied", outcome, cause, err)
	}
}

var giveCommand = regexp.MustCompile(`mesh secret give shop (\S+) --node NODE --file (\S+)`)

func (n *node) sealRequestedSecrets(notes []Note) []compose.Secret {
	var given []compose.Secret
	for _, match := range giveCommand.FindAllStringSubmatch(notesText(notes), -1) {
		value, err := os.ReadFile(match[2])
		must(n.t, err)
		given = append(given, compose.Secret{Module: "shop", Name: match[1], Given: true, Sealed: n.sealSecret("shop", match[1], value)})
	}
	return given
}

func (n *node) sealSecret(module, name string, value []byte) schema.Sealed {
	public := n.identity.Public(n.name)
	sealed, err := pki.Seal(public.Sealing, pki.SealInfo("test", n.name, public.Fingerprint, module, name, "1"), value)
	must(n.t, err)
	return sealed
}

func (n *node) buildManifest(result *Result) schema.Manifest {
	m := result.Module
	manifest := schema.Manifest{Schema: schema.Version, Module: m.Name, Claims: m.Claims, OwnSecrets: m.OwnSecrets}
	for _, r := range m.Resources {
		switch artifact := m.Artifacts[r.Artifact]; artifact.Kind {
		case schema.KindArchive:
			r.Digest = n.pushArchive(filepath.Join(result.Dir, artifact.Path))
			r.Source = "https://" + schema.RegistryName + "/v2/modules/shop/blobs/" + r.Digest
		case schema.KindUpstream:
			r.Image = n.pushImage(artifact.Reference)
		case schema.KindImage:
			words := []string{"docker", "build", "--quiet", "--file", artifact.Dockerfile, "--target", artifact.Target, artifact.Context}
			for name, value := range artifact.Args {
				words = append(words, "--build-arg", name+"="+value)
			}
			r.Image = n.pushImage(strings.TrimSpace(n.runIn(result.Dir, words...)))
		}
		for i, file := range r.Files {
			if file.Source != "" {
				data, err := os.ReadFile(filepath.Join(result.Dir, file.Source))
				must(n.t, err)
				r.Files[i].Source, r.Files[i].Data = "", data
			}
		}
		r.Artifact = ""
		manifest.Resources = append(manifest.Resources, r)
	}
	return manifest
}

func bytesOpener(data []byte) func() (io.ReadCloser, error) {
	return func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil }
}

func (n *node) pushArchive(dir string) string {
	var data bytes.Buffer
	w := tar.NewWriter(&data)
	must(n.t, errors.Join(w.AddFS(os.DirFS(dir)), w.Close()))
	digest := schema.Digest(data.Bytes())
	must(n.t, n.client.PushBlob(n.t.Context(), "modules/shop", digest, int64(data.Len()), bytesOpener(data.Bytes())))
	return digest
}

func (n *node) pushImage(name string) string {
	image, err := tarball.Image(bytesOpener([]byte(n.run("save", name))), nil)
	must(n.t, err)
	dir, err := layout.Write(n.t.TempDir(), empty.Index)
	must(n.t, err)
	must(n.t, dir.AppendImage(image))
	pushed, err := n.client.PushImageLayout(n.t.Context(), "modules/shop/image", string(dir))
	must(n.t, err)
	return schema.RegistryName + "/modules/shop/image@" + pushed.Digest
}
