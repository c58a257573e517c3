// Command mesh-registry runs the embedded OCI registry, as a container or as a process that the host supervises.
package main

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/flaghelp"
	"github.com/mesh-control/mesh/internal/idlememory"
	"github.com/mesh-control/mesh/registry/server"
)

func main() {
	go idlememory.Release()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := flaghelp.Install(rootCommand()).ExecuteContext(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "mesh-registry:", err)
		os.Exit(1)
	}
}

type options struct {
	dir, s3, certificate, key, public string
	listen                            []string
	verbose                           bool
}

func rootCommand() *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:           "mesh-registry",
		Short:         "Serve an OCI registry from local disk or S3, with TLS and token authentication",
		Example:       "  mesh-registry --dir /srv/registry --listen :5000 --certificate tls.crt --key tls.key --token-key token.pub",
		Args:          cobra.NoArgs,
		SilenceUsage:  true,
		SilenceErrors: true,
		RunE:          func(cmd *cobra.Command, _ []string) error { return run(cmd.Context(), o) },
	}
	flags := cmd.Flags()
	flags.StringVar(&o.dir, "dir", "", "directory for the registry's data")
	flags.StringVar(&o.s3, "s3-credential", "", s3FlagUsage+" to use instead of --dir; ignored if empty")
	flags.StringVar(&o.certificate, "certificate", "", "PEM file with the server's TLS certificate")
	flags.StringVar(&o.key, "key", "", "PEM file with the private key of the TLS certificate")
	flags.StringVar(&o.public, "token-key", "", "PEM file with the Ed25519 public key (PKIX format) that verifies access tokens")
	flags.StringArrayVar(&o.listen, "listen", nil, "host:port to listen on; may be repeated")
	flags.BoolVarP(&o.verbose, "verbose", "v", false, "log at debug level, which includes rejected requests")
	for _, name := range []string{"certificate", "key", "token-key", "listen"} {
		_ = cmd.MarkFlagRequired(name)
	}
	cmd.MarkFlagsOneRequired("dir", "s3-credential")
	cmd.CompletionOptions.DisableDefaultCmd = true
	cmd.AddCommand(copyCommand())
	return cmd
}

func run(ctx context.Context, o options) error {
	level := slog.LevelInfo
	if o.verbose {
		level = slog.LevelDebug
	}
	log := slog.New(slog.NewJSONHandler(os.Stderr, &slog.HandlerOptions{Level: level}))
	certificate, key, err := o.readKeyPair()
	if err != nil {
		return err
	}
	public, err := readPublicKey(o.public)
	if err != nil {
		return err
	}
	s3, err := readS3Credential(o.s3)
	if err != nil {
		return err
	}
	server, err := server.New(server.Config{
		Dir: o.dir, S3: s3, Certificate: certificate, Key: key, Renew: o.readKeyPair, Public: public, Listen: o.listen, Log: log,
	})
	if err != nil {
		return err
	}
	log.Info("registry is listening", "addresses", server.Addresses(), "dir", o.dir, "s3", s3 != nil)
	return server.Serve(ctx)
}

func (o options) readKeyPair() (certificate, key []byte, err error) {
	if certificate, err = os.ReadFile(o.certificate); err != nil {
		return nil, nil, err
	}
	key, err = os.ReadFile(o.key)
	return certificate, key, err
}

func readPublicKey(file string) (ed25519.PublicKey, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("public key file %s is not PEM", file)
	}
	parsed, err := x509.ParsePKIXPublicKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("parse public key %s: %w", file, err)
	}
	public, ok := parsed.(ed25519.PublicKey)
	if !ok {
		return nil, fmt.Errorf("public key file %s: not an Ed25519 key", file)
	}
	return public, nil
}
