// Command mesh-carried writes the images that ship with the installer as OCI layouts, together with an index.
// It prints each image's reference and directory.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/mesh-control/mesh/internal/buildkitd/pinned"
	"github.com/mesh-control/mesh/internal/carried"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: mesh-carried DIR [LANGUAGE…]: write the installer's images to DIR, with toolchains for these languages (default all)")
		fmt.Fprintln(os.Stderr, "       mesh-carried --buildkit: compile buildkitd if it is not cached, and print its directory")
		os.Exit(2)
	}
	if os.Args[1] == "--buildkit" {
		program, err := pinned.Program(ctx, "buildkitd", os.Stderr)
		if err != nil {
			fmt.Fprintln(os.Stderr, "mesh-carried:", err)
			os.Exit(1)
		}
		fmt.Println(filepath.Dir(program))
		return
	}
	images, err := assembleImages(ctx, os.Args[1], os.Args[2:])
	if err == nil {
		err = carried.WriteIndex(os.Args[1], images)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "mesh-carried:", err)
		os.Exit(1)
	}
	for _, image := range images {
		fmt.Println(image.Reference, image.Dir)
	}
}

// assembleImages writes the installer's images to the cache directory. It expects the mesh-registry binary
// next to this executable, where `make build` puts it.
func assembleImages(ctx context.Context, cache string, languages []string) ([]carried.Image, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return carried.All(ctx, cache, filepath.Join(filepath.Dir(self), "mesh-registry"), languages...)
}
