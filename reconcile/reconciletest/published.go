package reconciletest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// Publish pushes a module with one image, one archive and two attachments (OCI referrers) to a registry, and
// returns the build result. All digests depend only on module and version.
func Publish(ctx context.Context, client *registry.Client, module, version string) (schema.Result, error) {
	image, err := registrytest.PushImage(ctx, client, registry.ImageRepository(module, "server"), "server "+module+version)
	if err != nil {
		return schema.Result{}, err
	}
	site := "site " + module + version
	m := Manifest(module, version, func(m *schema.Manifest) {
		m.Artifacts = map[string]schema.Built{
			"server": {Kind: schema.KindImage, Digest: image.Digest, Size: image.Size, MediaType: image.MediaType, Platforms: []string{"linux/amd64"}},
			"site":   {Kind: schema.KindArchive, Digest: Digest(site), Size: int64(len(site)), MediaType: schema.MediaTypeTar},
		}
		m.Resources[0].Image = schema.RegistryName + "/" + registry.ImageRepository(module, "server") + "@" + image.Digest
		Current(m)
	})
	layer := registry.Layer{
		Artifact: "site", Digest: Digest(site), Size: int64(len(site)), MediaType: schema.MediaTypeTar,
		Open: func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(site)), nil },
	}
	r := Result(m)
	r.Digest, err = client.PublishManifest(ctx, m, []registry.Layer{layer}, func(ctx context.Context, subject registry.Subject) error {
		for _, kind := range []string{"first", "second"} {
			_, err := client.Attach(ctx, subject, registry.Attachment{
				ArtifactType: "application/vnd.mesh.test." + kind,
				Files:        []registry.AttachedFile{{Name: kind, MediaType: "text/plain", Data: []byte(kind + " " + module + version)}},
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	return r, err
}

// Pull downloads a module created by [Publish], with its images and attachments, and returns an error if
// anything is missing.
func Pull(ctx context.Context, client *registry.Client, module, digest string) error {
	manifest, err := client.Manifest(ctx, module, digest)
	if err != nil {
		return err
	}
	repository := registry.ManifestRepository(module)
	problems := []error{registrytest.Pull(ctx, client, repository, digest)}
	for name, built := range manifest.Artifacts {
		if built.Kind == schema.KindImage {
			problems = append(problems, registrytest.Pull(ctx, client, registry.ImageRepository(module, name), built.Digest))
		}
	}
	attached, err := client.Referrers(ctx, repository, digest)
	if err == nil && len(attached) != 2 {
		err = fmt.Errorf("found %d attachments on %s@%s, want 2", len(attached), repository, digest)
	}
	for _, referrer := range attached {
		problems = append(problems, registrytest.Pull(ctx, client, repository, referrer.Digest))
	}
	return errors.Join(append(problems, err)...)
}
