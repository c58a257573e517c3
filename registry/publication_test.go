package registry_test

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/layout"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// publishScenario is a test scenario that pushes one kind of artifact and then its module's manifest.
type publishScenario struct {
	built      builtModule
	pushImages func(context.Context, *registry.Client) error // runs before the manifest is published
	upstream   http.RoundTripper                             // transport to the external registry that images are mirrored from
	signed     bool                                          // also publish an SBOM and a provenance attachment
}

// attachments simulates the SBOM and provenance that a builder attaches.
var attachments = []registry.Attachment{
	{ArtifactType: "application/vnd.example.list+json", Files: []registry.AttachedFile{{Name: "site", MediaType: "application/json", Data: []byte(`["a"]`)}}},
	{
		ArtifactType: "application/vnd.example.word+json", Annotations: map[string]string{"of": "one"},
		Files: []registry.AttachedFile{{Name: "word", MediaType: "application/json", Data: []byte(`"b"`)}},
	},
}

// newAttachCallback returns a PublishManifest callback that pushes the test attachments.
func newAttachCallback(client *registry.Client) func(context.Context, registry.Subject) error {
	return func(ctx context.Context, to registry.Subject) error {
		for _, a := range attachments {
			if _, err := client.Attach(ctx, to, a); err != nil {
				return err
			}
		}
		return nil
	}
}

func (p publishScenario) publish(ctx context.Context, client *registry.Client) (string, error) {
	if p.pushImages != nil {
		if err := p.pushImages(ctx, client); err != nil {
			return "", err
		}
	}
	if !p.signed {
		return client.PublishManifest(ctx, p.built.manifest, p.built.layers, nil)
	}
	return client.PublishManifest(ctx, p.built.manifest, p.built.layers, newAttachCallback(client))
}

// withOnlyArtifact returns a copy of b with only the named artifact.
func (b builtModule) withOnlyArtifact(name string) builtModule {
	b.manifest.Artifacts = map[string]schema.Built{name: b.manifest.Artifacts[name]}
	b.layers = slices.DeleteFunc(slices.Clone(b.layers), func(l registry.Layer) bool { return l.Artifact != name })
	return b
}

// publications has a scenario for each kind of artifact.
var publications = map[string]func(t *testing.T) publishScenario{
	"archive": func(t *testing.T) publishScenario {
		return publishScenario{built: newBuiltModule(t).withOnlyArtifact("site")}
	},
	"signed": func(t *testing.T) publishScenario {
		return publishScenario{built: newBuiltModule(t).withOnlyArtifact("site"), signed: true}
	},
	"bundle": newBundleScenario,
	"image": func(t *testing.T) publishScenario {
		b := newBuiltModule(t)
		dir := writeLayout(t, func(p layout.Path) error { return p.AppendImage(b.image) })
		return publishScenario{built: b.withOnlyArtifact("server"), pushImages: func(ctx context.Context, client *registry.Client) error {
			_, err := client.PushImageLayout(ctx, "modules/web/server", dir)
			return err
		}}
	},
	"mirror": func(t *testing.T) publishScenario {
		upstream := newExternalRegistry(t)
		return newMirrorScenario(t, upstream, upstream.Address)
	},
}

func newBundleScenario(t *testing.T) publishScenario {
	b := newBuiltModule(t).withOnlyArtifact("program")
	dir, blob := t.TempDir(), filepath.Join(t.TempDir(), "program.tar")
	if err := os.WriteFile(blob, []byte("the program's tar"), 0o600); err != nil {
		t.Fatal(err)
	}
	artifact := b.manifest.Artifacts["program"]
	image := must(must(registry.NewClient(registry.Config{URL: "https://registry.mesh", Fingerprint: "none"})).BundleImage(t.Context(), dir, registry.BundleImage{
		Layer: blob, Digest: artifact.Digest, Size: artifact.Size, Platform: "linux/amd64", Entrypoint: []string{"/program"},
	}))
	artifact.Image = image.Digest
	b.manifest.Artifacts["program"] = artifact
	return publishScenario{built: b, pushImages: func(ctx context.Context, client *registry.Client) error {
		_, err := client.PushImageLayout(ctx, "modules/web/program", dir)
		return err
	}}
}

// newMirrorScenario returns a scenario that copies an OCI image index from the upstream registry at address.
// The index contains one platform's image and an attestation.
func newMirrorScenario(t *testing.T, upstream *externalRegistry, address string) publishScenario {
	index := randomIndex("linux/amd64")
	upstream.pushIndex(t, "library/postgres", "16", index)
	b := newBuiltModule(t).withOnlyArtifact("server")
	b.manifest.Artifacts["server"] = schema.Built{
		Kind: schema.KindUpstream, Digest: must(index.Digest()).String(), Size: must(index.Size()), MediaType: string(must(index.MediaType())),
		Platforms: []string{"linux/amd64"},
		Upstream:  &schema.BuiltUpstream{Reference: address + "/library/postgres:16", Digest: must(index.Digest()).String()},
	}
	return publishScenario{built: b, upstream: upstream, pushImages: func(ctx context.Context, client *registry.Client) error {
		_, err := client.Mirror(ctx, address+"/library/postgres:16", nil, "modules/web/server")
		return err
	}}
}
