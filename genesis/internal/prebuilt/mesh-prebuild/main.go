// Command mesh-prebuild compiles the programs of the modules that the installer builds, from a carried directory's source
// into that directory. scripts/carried runs it.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/mesh-control/mesh/genesis/internal/initbuild"
	"github.com/mesh-control/mesh/genesis/internal/prebuilt"
	"github.com/mesh-control/mesh/genesis/internal/source"
	"github.com/mesh-control/mesh/internal/install/packaged"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: mesh-prebuild CARRIED_DIR ARCH")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := writePrograms(ctx, os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "mesh-prebuild:", err)
		os.Exit(1)
	}
}

func writePrograms(ctx context.Context, carriedDir, arch string) error {
	repository, err := filepath.Abs(filepath.Join(carriedDir, "source.git"))
	if err != nil {
		return err
	}
	work, err := os.MkdirTemp("", "mesh-prebuild-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	modules, err := source.ModulesIn(ctx, repository, work)
	if err != nil {
		return err
	}
	modules = append(modules, packaged.BuiltAtFirstUse...)
	compiler, err := initbuild.LocalGoToolchain(ctx)
	if err != nil {
		return err
	}
	return prebuilt.Writer{CarriedDir: carriedDir, Arch: arch, Compiler: compiler, Out: os.Stdout}.Write(ctx, repository, modules)
}
