package images

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/install/releasefile"
	"github.com/mesh-control/mesh/registry"
)

// updateAliases gives the new image to each alias that refers to the image that it replaces, and returns those that
// changed. An alias therefore stays within the release series in the tag of [carried.Image.LocalName], and an image that
// an operator imported, perhaps with extensions or of another major version, is never replaced.
//
// Call it before moving the local name. In the other order, an interrupted upgrade would lose the link between the two.
func (im Importer) updateAliases(ctx context.Context, client *registry.Client, image carried.Image) (moved []string, _ error) {
	previous, err := importedDigest(ctx, client, image.LocalName())
	if err != nil || previous == "" {
		return nil, err
	}
	for _, alias := range []string{image.InstalledName(), image.Reference} {
		// The tag of the registry's image names no release series.
		if alias == "" || alias == image.LocalName() || alias == carried.InstalledRegistry {
			continue
		}
		digest, err := importedDigest(ctx, client, alias)
		if err == nil && digest == previous {
			if err = im.push(ctx, client, image, alias); err == nil {
				digest, err = importedDigest(ctx, client, alias)
			}
			if digest != previous {
				moved = append(moved, alias)
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return moved, nil
}

// reportServerImage tells the operator how to start a server on its updated image, or that the server got none.
func (im Importer) reportServerImage(ctx context.Context, client *registry.Client, image carried.Image, record imageRecord, moved []string) error {
	name := image.InstalledName()
	if name == "" || name == carried.InstalledRegistry {
		return nil
	}
	module, _, _ := strings.Cut(path.Base(name), ":")
	if name == carried.InstalledBroker {
		module = "broker"
	}
	if slices.Contains(moved, name) {
		fmt.Fprintf(im.Out, "      %s is now the updated %s. If module %s is in use, restart it on that image with:\n"+
			"        mesh build %[3]s && mesh deploy %[3]s\n", name, image.LocalName(), module)
		return nil
	}
	installed, err := importedDigest(ctx, client, name)
	if err != nil || installed == "" {
		return err
	}
	shipped, err := importedDigest(ctx, client, image.LocalName())
	switch original := record.Servers[name]; {
	case err != nil || shipped == installed:
	case path.Base(original) != path.Base(image.LocalName()):
		fmt.Fprintf(im.Out, "      %s was not updated: the mesh was installed with %s, and this release has %s, which may not read its data.\n"+
			"        After this upgrade, change to it with: mesh-genesis upgrade-servers %s --dir %s\n", name, original, image.LocalName(), module, im.Layout.Dir)
	default:
		fmt.Fprintf(im.Out, "      %s was not updated, because it may be an image of your own. To replace it with %s, run:\n"+
			"        mesh registry import %s %[1]s\n", name, image.LocalName(), image.Dir)
		if omitted, _ := releasefile.Omitted(image.Dir); len(omitted) > 0 {
			fmt.Fprintln(im.Out, "      That needs the package mesh-genesis-complete.")
		}
	}
	return err
}

// importedDigest returns the digest of the image that was imported under a name, or "".
func importedDigest(ctx context.Context, client *registry.Client, name string) (string, error) {
	if imported, err := client.IsCarried(ctx, name); !imported {
		return "", err
	}
	return client.ResolveUpstream(ctx, name)
}
