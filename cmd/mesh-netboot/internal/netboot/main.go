// Package netboot is the program mesh-netboot. It installs bare-metal machines. As "serve" it is the site, which boots machines from the network and
// calls their BMCs. As "/init" it is the ramdisk that those machines run. Package reconcile/internal/machines/baremetal has the design.
package netboot

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/mesh-control/mesh/cmd/mesh-netboot/internal/netboot/ramdisk"
	"github.com/mesh-control/mesh/cmd/mesh-netboot/internal/netboot/site"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
)

// Main runs the program, and exits if it fails.
func Main() {
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	if os.Getpid() == 1 && os.Args[0] == "/init" {
		ramdisk.Init(log)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], log); err != nil {
		fmt.Fprintln(os.Stderr, "mesh-netboot:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, log *slog.Logger) error {
	if len(args) == 0 || (args[0] != "serve" && args[0] != "check") {
		return errors.New("usage: mesh-netboot serve --interface NAME | check")
	}
	config := site.Config{Log: log}
	flags := flag.NewFlagSet("mesh-netboot "+args[0], flag.ExitOnError)
	flags.StringVar(&config.Interface, "interface", "", "network interface on which machines boot")
	flags.StringVar(&config.Dir, "dir", netboot.Dir, "directory for the state and the images")
	flags.StringVar(&config.BootDir, "boot-dir", "/boot/mesh", "directory with the kernel, the ramdisk and iPXE")
	flags.IntVar(&config.HTTPPort, "http-port", 8467, "port from which machines load the kernel")
	flags.IntVar(&config.TLSPort, "tls-port", 8468, "port that ramdisks poll")
	flags.StringVar(&config.KernelArgs, "kernel-args", "", "further arguments for the ramdisk's kernel")
	if err := flags.Parse(args[1:]); err != nil {
		return err
	}
	if args[0] == "check" {
		return site.Check(ctx, config.Dir)
	}
	s, err := site.Open(config)
	if err != nil {
		return err
	}
	return s.Serve(ctx)
}
