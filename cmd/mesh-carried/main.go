// Command mesh-carried writes the images that ship with the installer as OCI layouts, together with an index.
// It prints each image's reference and directory.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/mesh-control/mesh/internal/build/buildkitd/pinned"
	"github.com/mesh-control/mesh/internal/install/carried"
)

func main() {
	var system carried.System
	flag.StringVar(&system.Root, "root", "", "absolute path of a directory from scripts/sysroot, to use in place of this machine's packages")
	flag.StringVar(&system.Arch, "arch", "", "architecture of --root, such as arm64")
	registry := flag.String("registry", "", "path of mesh-registry (default: next to this executable)")
	buildkit := flag.Bool("buildkit", false, "only compile buildkitd if it is not cached, and print its directory")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: mesh-carried DIR [LANGUAGE…]: write the installer's images to DIR, with toolchains for these languages (default all)")
		flag.PrintDefaults()
	}
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	var err error
	switch {
	case *buildkit:
		err = printBuildKitDirectory(ctx)
	case flag.NArg() == 0:
		flag.Usage()
		os.Exit(2)
	default:
		err = writeImages(ctx, system, *registry, flag.Arg(0), flag.Args()[1:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "mesh-carried:", err)
		os.Exit(1)
	}
}

func printBuildKitDirectory(ctx context.Context) error {
	program, err := pinned.Program(ctx, "buildkitd", os.Stderr)
	if err == nil {
		fmt.Println(filepath.Dir(program))
	}
	return err
}

func writeImages(ctx context.Context, system carried.System, registry, dir string, languages []string) error {
	if registry == "" {
		self, err := os.Executable()
		if err != nil {
			return err
		}
		registry = filepath.Join(filepath.Dir(self), "mesh-registry")
	}
	images, err := system.All(ctx, dir, registry, languages...)
	if err != nil {
		return err
	}
	for _, image := range images {
		fmt.Println(image.Reference, image.Dir)
	}
	return carried.WriteIndex(dir, images)
}
