// Command mesh-catalogue watches git repositories and records the modules they contain. With --serve it also
// serves a directory of repositories to builders, read-only.
package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/catalogue/source"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/flaghelp"
	"github.com/mesh-control/mesh/internal/idlememory"
	"github.com/mesh-control/mesh/internal/network/listen"
	"github.com/mesh-control/mesh/internal/project/procfile"
	"github.com/mesh-control/mesh/internal/store"
)

func main() {
	go idlememory.Release()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := flaghelp.Install(rootCommand()).ExecuteContext(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "mesh-catalogue:", err)
		os.Exit(1)
	}
}

type options struct {
	credential, directory, metrics, serveRoot string
	hooks, hooksURL                           string
	serveSecret                               string
	serveAuth                                 bool
	metricsAuth                               listen.MetricsAuth
	serve                                     []string
	poll                                      time.Duration
	memory                                    int64
	maximum                                   int64
}

func rootCommand() *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:           "mesh-catalogue",
		Short:         "Watch the mesh's repositories and record the modules in them",
		Example:       "  mesh-catalogue --database-credential database.json --dir /var/lib/mesh-catalogue --poll 30s",
		Args:          cobra.NoArgs,
		SilenceUsage:  true,
		SilenceErrors: true,
		RunE:          func(cmd *cobra.Command, _ []string) error { return run(cmd.Context(), o) },
	}
	flags := cmd.Flags()
	flags.StringVar(&o.credential, "database-credential", "", "file with the database credential, as JSON or a postgres:// URL")
	flags.DurationVar(&o.poll, "poll", time.Minute, "how often to check each repository for new commits; at least 1s")
	flags.StringVar(&o.metrics, "listen-metrics", "", "host:port on which to serve /metrics, /healthz and /readyz")
	flags.StringVar(&o.directory, "dir", filepath.Join(os.TempDir(), "mesh-catalogue"),
		"directory for the catalogue's private key and for git fetches larger than --memory-bytes")
	flags.Int64Var(&o.memory, "memory-bytes", 32<<20, "memory limit in bytes for one git fetch; larger fetches are stored in --dir")
	flags.Int64Var(&o.maximum, "max-bytes", 4<<30, "size in bytes of the largest git fetch to accept")
	flags.StringArrayVar(&o.serve, "serve", nil, "host:port where builders can clone the --serve-root repositories; may be repeated")
	flags.StringVar(&o.serveRoot, "serve-root", "", "directory of git repositories to serve on the --serve addresses")
	flags.StringVar(&o.serveSecret, "serve-secret", "", "file from the controller with which the --serve addresses also accept TLS")
	flags.BoolVar(&o.serveAuth, "serve-auth", false, "serve repositories only over TLS, to clients with a token")
	o.metricsAuth.AddFlags(flags)
	flags.StringVar(&o.hooks, "listen-hooks", "", "host:port on which to receive webhooks from git servers")
	flags.StringVar(&o.hooksURL, "hooks-url", "",
		"public URL that git servers should send webhooks to, as printed by 'mesh repo hook'; its path defaults to "+catalogue.HooksPath)
	_ = cmd.MarkFlagRequired("database-credential")
	cmd.MarkFlagsRequiredTogether("serve", "serve-root")
	return cmd
}

// run opens and migrates the database, then watches repositories until ctx is cancelled. The HTTP servers
// start first, so that they can report a database outage.
func run(ctx context.Context, o options) error {
	if o.poll < time.Second {
		return fmt.Errorf("--poll %s: must be at least 1s", o.poll)
	}
	hooksURL, err := publicWebhookURL(o)
	if err != nil {
		return err
	}
	log := slog.New(slog.NewJSONHandler(os.Stderr, nil))
	database, err := readDatabaseURL(o.credential)
	if err != nil {
		return err
	}
	metricsToken, err := o.metricsAuth.Token()
	if err != nil {
		return err
	}
	metrics, health := listen.NewMetrics(), &health{}
	signalled := ctx
	group, ctx := errgroup.WithContext(ctx)
	if o.metrics != "" {
		handler := http.NewServeMux()
		handler.Handle("/", listen.ProtectMetrics(metricsToken, listen.Health(metrics, health.readinessStatusText)))
		handler.HandleFunc(catalogue.HooksPath, health.serveWebhook) // the controller forwards the webhooks that the ingress receives
		if err := listen.Listen(ctx, group, log, "metrics", o.metrics, handler); err != nil {
			return err
		}
	}
	gitServer, err := serveRepositories(ctx, group, log, o, health.service.Load)
	if err != nil {
		return err
	}
	if o.hooks != "" {
		if err := listenForWebhooks(ctx, group, log, o.hooks, health); err != nil {
			return err
		}
	}
	key, err := catalogue.LoadKey(filepath.Join(o.directory, "key"))
	if err != nil {
		return err
	}
	group.Go(func() error {
		pool, err := openDatabase(ctx, database, log)
		if err != nil {
			return err
		}
		defer pool.Close()
		service, err := catalogue.New(pool, catalogue.Config{
			Poll: o.poll, Key: key, HooksURL: hooksURL, GitServer: gitServer, Registry: metrics, Log: log,
			Source: source.Config{Dir: o.directory, MemoryBytes: o.memory, MaxBytes: o.maximum}, PredictProcesses: procfile.Predict,
		})
		if err != nil {
			return err
		}
		health.service.Store(service)
		return service.Run(ctx)
	})
	if err := group.Wait(); err != nil && signalled.Err() == nil {
		return err
	}
	return nil
}

// publicWebhookURL returns the URL that git servers should send webhooks to. The result is only a path if
// --hooks-url is not set, and empty if webhooks are disabled.
func publicWebhookURL(o options) (string, error) {
	if o.hooks == "" || o.hooksURL == "" {
		if o.hooksURL != "" {
			return "", errors.New("--hooks-url requires --listen-hooks")
		}
		if o.hooks != "" {
			return catalogue.HooksPath, nil
		}
		return "", nil
	}
	u, err := url.Parse(o.hooksURL)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" || u.User != nil {
		return "", errors.New("--hooks-url must be an http or https URL without a user name or password")
	}
	if u.Path == "" || u.Path == "/" {
		u.Path = catalogue.HooksPath
	}
	return u.String(), nil
}

// openDatabase waits for the database and migrates it. It retries if the connection is lost during migration.
func openDatabase(ctx context.Context, database string, log *slog.Logger) (*store.Pool, error) {
	return backoff.RetryValue(ctx, backoff.Policy{
		Delay:     time.Second,
		Retryable: func(err error) bool { return store.Unreachable(err) && !store.LoginRefused(err) },
		OnRetry:   func(err error, _ time.Duration) { log.Warn("database migration failed; retrying", "error", err) },
	}, func() (*store.Pool, error) {
		pool, err := store.WaitOpen(ctx, database)
		if err != nil {
			return nil, err
		}
		if err := catalogue.Migrate(ctx, pool); err != nil {
			pool.Close()
			return nil, err
		}
		return pool, nil
	})
}
