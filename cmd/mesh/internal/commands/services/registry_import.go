package services

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/imagefile"
	"github.com/mesh-control/mesh/internal/bytemeter"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func registryImportCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "import PATH NAME",
		Short: "Import an image file into the mesh's registry, so that Dockerfiles and modules can refer to it by name",
		Long: `Import an image file into the mesh's registry, so that Dockerfiles (FROM) and upstream artifacts
can refer to it as NAME. PATH is the output of 'docker save', or an OCI layout in a directory or
tar file. The image replaces any earlier import of that name, and takes precedence over the public
image. To use it in a module that is already built, run 'mesh build --no-cache MODULE'.

PATH can also be the raw or qcow2 disk of a virtual or physical machine. It is first compressed into
the temporary directory.

The file must hold one image, and 'docker save' output must be uncompressed. The upload goes through
the controller, and skips layers that the name's repository has. The permission is
mesh:registries:import.

An imported name gets no updates from its registry, and the build log notes each use. A module with
it as an upstream artifact becomes behind at the next check; no node changes. Names under
local.mesh/ exist only as imports. An upgrade keeps them all.`,
		Example: "  docker save node:22 -o node.tar\n  mesh registry import node.tar node:22\n  mesh registry import os.qcow2 local.mesh/os:1",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := packIfDisk(cmd.Context(), a, args[0])
			if err != nil {
				return err
			}
			if path != args[0] {
				defer os.RemoveAll(path)
			}
			image, err := cli.ReadWithTimeout(cmd.Context(), a, args[0], func() (*imagefile.Image, error) { return imagefile.Open(path) })
			if err != nil {
				return err
			}
			defer image.Close()
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return importImage(ctx, a, client, image, args[1])
			})
		},
	}
}

func importImage(ctx context.Context, a *cli.App, client *apiclient.Client, image *imagefile.Image, name string) error {
	for i, blob := range image.Blobs {
		fmt.Fprintf(a.Stderr, "  uploading blob %d of %d, %s\n", i+1, len(image.Blobs), cli.FormatBytes(blob.Content.Size()))
		if err := uploadBlob(ctx, a, client, name, blob); err != nil {
			return err
		}
	}
	mapping, err := api.ImageMap.Do(ctx, client, api.ImageMapIn{Name: name, Documents: image.Documents})
	if err != nil {
		return err
	}
	return a.PrintResult(mapping, func() { fmt.Fprintf(a.Stdout, "%s is mapped to %s\n", mapping.Name, mapping.Digest) })
}

func uploadBlob(ctx context.Context, a *cli.App, client *apiclient.Client, name string, blob imagefile.Blob) error {
	content := io.TeeReader(blob.Content, bytemeter.New(cli.ProgressInterval, func(n int64) { printBytesSoFar(a, n) }))
	left := blob.Content.Size()
	buffer := make([]byte, min(left, api.ImageChunkSize))
	for in := (api.ImageChunkIn{Name: name, Digest: blob.Digest}); !in.Last; left -= int64(len(in.Data)) {
		in.Data, in.Last = buffer[:min(left, api.ImageChunkSize)], left <= api.ImageChunkSize
		if _, err := io.ReadFull(content, in.Data); err != nil {
			return fmt.Errorf("read blob %s from the image file: %w", blob.Digest, err)
		}
		out, err := api.ImageUpload.Do(ctx, client, in)
		if err != nil || out.Complete {
			return err
		}
		in.Session = out.Session
	}
	return nil
}

func registryMappingsCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "mappings",
		Short:   "List the image names for which builds use an imported image instead of pulling from an external registry",
		Example: "  mesh registry mappings",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.ImageMappings, api.None{}, func(out api.ImageMappingsOut) {
				var rows [][]string
				for _, mapping := range out.Mappings {
					rows = append(rows, []string{mapping.Name, cli.ShortHashes(mapping.Digest)})
				}
				cli.PrintTable(a.Stdout, "no mappings", []string{"NAME", "DIGEST"}, rows)
			})
		},
	}
}

func registryUnmapCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "unmap NAME",
		Short: "Remove the mapping from an image name to an imported image, so that later builds pull the public image",
		Long: "Remove the mapping from an image name to an imported image, so that later builds pull the public\n" +
			"image.\n\n" +
			"Before you unmap a database image, check that the public one can read the existing data.",
		Example: "  mesh registry unmap golang:1.27",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				fmt.Fprintf(a.Stderr, "later builds will use the public %s, or fail if there is none; a database image must be compatible with the existing data\n",
					args[0])
				if err := a.Confirm(ctx, "remove the mapping?"); err != nil {
					return err
				}
				if _, err := api.ImageUnmap.Do(ctx, client, api.ImageRef{Name: args[0]}); err != nil {
					return err
				}
				return a.PrintDone("%s is no longer mapped", args[0])
			})
		},
	}
}
