package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/flaghelp"
	"github.com/mesh-control/mesh/internal/network/listen"
	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/schema"
)

// The exit codes.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2
)

// errFailed reports a failed build whose error was already printed.
var errFailed = errors.New("build failed")

// run executes the command line and returns the exit code. Only tests set onPhase.
func run(ctx context.Context, args []string, stdout, stderr io.Writer, onPhase func(schema.Phase)) int {
	o := &options{onPhase: onPhase}
	cmd := flaghelp.Install(rootCommand(o))
	cmd.SetArgs(args)
	cmd.SetOut(stdout)
	cmd.SetErr(stderr)
	err := cmd.ExecuteContext(ctx)
	var usage *usageError
	switch {
	case err == nil:
		return exitOK
	case errors.Is(err, errFailed):
		return exitFailed
	case errors.As(err, &usage):
		fmt.Fprintln(stderr, "mesh-builder:", err)
		return exitUsage
	}
	fmt.Fprintln(stderr, "mesh-builder:", err)
	return exitFailed
}

type usageError struct{ error }

func rootCommand(o *options) *cobra.Command {
	cmd := &cobra.Command{
		Use:           "mesh-builder",
		Short:         "Run the mesh's queued builds and publish their artifacts to the registry",
		Example:       "  mesh-builder --work /var/lib/mesh-builder --broker-credential broker.json --store-credential registry.json",
		Args:          cobra.NoArgs,
		SilenceUsage:  true,
		SilenceErrors: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runWorkers(cmd.Context(), o, cmd.ErrOrStderr())
		},
	}
	cmd.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return &usageError{err} })
	o.addFlags(cmd.PersistentFlags())
	cmd.Flags().StringVar(&o.metrics, "listen-metrics", "", "host:port on which to serve /metrics, /healthz and /readyz")
	cmd.Flags().IntVar(&o.workers, "workers", 1, "number of builds to run at once; the memory and CPU limits apply to each")
	o.metricsAuth.AddFlags(cmd.Flags())
	cmd.Flags().StringVar(&o.brokerCredential, "broker-credential", "", "JSON file with the broker's URL and certificate fingerprint")
	cmd.AddCommand(buildCommand(o))
	return cmd
}

var linuxPlatform = regexp.MustCompile(`^linux/[a-z0-9]+$`)

func buildCommand(o *options) *cobra.Command {
	var ref string
	var platforms []string
	var asJSON, verify, noCache bool
	cmd := &cobra.Command{
		Use:   "build DIR|URL [PATH]",
		Short: "Build one module directly from a local or remote git repository, bypassing the build queue",
		Long: "Build the module at PATH in a git repository, using only committed files. The result is published\n" +
			"to the registry if --store-credential is set.\n\n" +
			"Exit codes: 0 built, 1 failed, 2 usage error.",
		Example: "  mesh-builder build . services/shop --verify",
		Args: func(cmd *cobra.Command, args []string) error {
			if err := cobra.RangeArgs(1, 2)(cmd, args); err != nil {
				return &usageError{err}
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			job := schema.Job{Schema: schema.Version, ID: "by-hand", Repository: args[0], Ref: ref, Verify: verify, NoCache: noCache}
			if info, err := os.Stat(args[0]); err == nil && info.IsDir() {
				if job.Repository, err = filepath.Abs(args[0]); err != nil {
					return err
				}
			}
			if len(args) > 1 {
				job.Path = args[1]
			}
			for _, platform := range platforms {
				if !linuxPlatform.MatchString(platform) {
					return &usageError{fmt.Errorf("invalid --platform %q: use linux/ARCH, such as linux/arm64", platform)}
				}
				job.Targets = &schema.Targets{Required: platforms}
			}
			return runManualBuild(cmd.Context(), o, job, asJSON, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	cmd.Flags().BoolVar(&verify, "verify", false, "check reproducibility: build every artifact twice and report any differences")
	cmd.Flags().BoolVar(&noCache, "no-cache", false, "run every build step again, without cached layers and with empty cache mounts")
	cmd.Flags().StringVar(&ref, "ref", "", "branch, tag or commit to build (default: the repository's HEAD)")
	cmd.Flags().StringSliceVar(&platforms, "platform", nil, "platforms to build for, such as linux/amd64,linux/arm64 (default: this machine's)")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the build result as JSON")
	return cmd
}

// maxWorkers is also the maximum of the builder module's setting.
const maxWorkers = 16

// runWorkers runs builds from the queue until ctx is cancelled.
func runWorkers(ctx context.Context, o *options, stderr io.Writer) error {
	if o.workers < 1 || o.workers > maxWorkers {
		return &usageError{fmt.Errorf("invalid --workers value %d: use 1 to %d", o.workers, maxWorkers)}
	}
	log := slog.New(slog.NewJSONHandler(stderr, nil))
	broker, err := readCredential(o.brokerCredential, "--broker-credential")
	if err != nil {
		return err
	}
	config := bus.NewConfig(broker)
	config.Name = bus.WithProtocol("builder " + o.name)
	config.Log = log
	// Re-read the broker credential file, because `mesh builder issue` replaces it when it changes the
	// account's password.
	config.Reload = func() (schema.Credential, error) { return readCredential(o.brokerCredential, "--broker-credential") }
	if err := config.Check(); err != nil {
		return fmt.Errorf("invalid broker credential %s: %w", o.brokerCredential, err)
	}
	if o.storeCredential == "" {
		return &usageError{errors.New("--store-credential is required")}
	}
	defer o.close()
	workers := make([]*builder.Worker, o.workers)
	for i := range workers {
		workers[i] = &builder.Worker{Log: log}
		if workers[i].Builder, err = o.newBuilder(ctx, log); err != nil {
			return err
		}
	}
	// The builders share the working directory and the engine's caches, so the first locks and cleans them for all.
	b := workers[0].Builder
	if err := b.Start(ctx); err != nil {
		return err
	}
	defer b.Close()
	if b.Engine != nil {
		if err := toolchain.Forget(ctx, b.Engine, b.Toolchains); err != nil {
			log.Warn("failed to remove unused toolchains from the container engine", "error", err)
		}
	}
	for _, worker := range workers {
		worker.Bus = bus.Dial(ctx, config) // controllers expect a connection for each consumer of the queue
		defer worker.Bus.Close()
	}
	group, ctx := errgroup.WithContext(ctx)
	if o.metrics != "" {
		token, err := o.metricsAuth.Token()
		if err != nil {
			return err
		}
		metrics := listen.NewMetrics()
		builder.MeasureWorkers(metrics, workers...)
		health := listen.Health(metrics, func() (text string, err error) {
			for _, worker := range workers {
				if text, err = checkReadiness(worker.Bus.State(), b.AboutImages()); err != nil {
					break
				}
			}
			return text, err
		})
		if err := listen.Listen(ctx, group, log, "metrics", o.metrics, listen.ProtectMetrics(token, health)); err != nil {
			return err
		}
	}
	group.Go(func() error {
		if err := pressure.ServeBuildCache(ctx, b.Work, log, b.DeleteCache); err != nil {
			log.Warn("the host will not be able to delete the build cache", "error", err)
		}
		return nil
	})
	log.Info("builder started", "name", o.name, "workers", len(workers))
	for _, worker := range workers {
		group.Go(func() error { return worker.Run(ctx) })
	}
	return group.Wait()
}

// checkReadiness returns the response body for /readyz. It returns an error if the builder cannot receive
// jobs from the broker. A running process is not necessarily ready: the builder keeps running even if the
// broker rejects its credential.
func checkReadiness(broker bus.State, images string) (string, error) {
	switch {
	case broker.LastError != "":
		return "", fmt.Errorf("no connection to the broker: %s", broker.LastError)
	case broker.Blocked != "":
		return "", fmt.Errorf("the broker is blocking publishers: %s", broker.Blocked)
	case !broker.Publishing || !broker.Consuming || broker.Waiting > 0 || !slices.Contains(broker.Started, bus.Builds):
		return "", errors.New("the builder is not yet receiving build jobs from the broker")
	}
	if images != "" {
		return "accepting builds; " + images, nil
	}
	return "accepting builds", nil
}

// runManualBuild runs one build from the command line and streams its log.
func runManualBuild(ctx context.Context, o *options, job schema.Job, asJSON bool, stdout, stderr io.Writer) error {
	o.manual = true
	defer o.close()
	b, err := o.newBuilder(ctx, slog.New(slog.NewTextHandler(stderr, &slog.HandlerOptions{Level: slog.LevelWarn})))
	if err != nil {
		return err
	}
	if err := b.Start(ctx); err != nil {
		return err
	}
	defer b.Close()
	result := b.Build(ctx, job, func(p schema.Progress) {
		if p.Line != "" {
			fmt.Fprintf(stderr, "%-8s %s\n", p.Phase, prefixWithArtifact(p.Artifact, p.Line))
		}
	})
	if asJSON {
		out := json.NewEncoder(stdout)
		out.SetIndent("", "  ")
		if err := out.Encode(result); err != nil {
			return err
		}
	} else {
		printResult(stdout, result)
	}
	if result.Error != nil {
		return errFailed
	}
	return nil
}

func prefixWithArtifact(artifact, line string) string {
	if artifact == "" {
		return line
	}
	return artifact + ": " + line
}

func printResult(w io.Writer, r schema.Result) {
	if r.Error != nil {
		fmt.Fprintf(w, "%s: %s: %s\n", r.Outcome, r.Error.Reason, r.Error.Message)
		if r.Error.Remedy != "" {
			fmt.Fprintf(w, "  %s\n", r.Error.Remedy)
		}
		return
	}
	fmt.Fprintf(w, "%s %s from commit %s\n", r.Outcome, r.Module, r.Commit)
	for _, name := range slices.Sorted(maps.Keys(r.Manifest.Artifacts)) {
		built := r.Manifest.Artifacts[name]
		fmt.Fprintf(w, "  %-16s %-9s %s\n", name, built.Kind, built.Digest)
		if twice, ok := r.Reproducible[name]; ok && twice.Same {
			fmt.Fprintf(w, "  %-16s %-9s identical when built twice\n", "", "")
		} else if ok {
			fmt.Fprintf(w, "  %-16s %-9s not reproducible: %s\n", "", "", twice.Difference)
		}
	}
	if r.Digest != "" {
		fmt.Fprintf(w, "manifest %s\n", r.Digest)
	}
}
