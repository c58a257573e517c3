// Package controller implements the mesh-controller program. Import it to build a controller with plugins:
//
//	package main
//
//	import (
//		"github.com/mesh-control/mesh/controller"
//		widgets "example.org/plugin-widgets"
//	)
//
//	func main() { controller.Main(widgets.Plugin()) }
package controller

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/flaghelp"
	"github.com/mesh-control/mesh/internal/idlememory"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Main runs mesh-controller with the built-in extensions and the given plugins.
func Main(plugins ...extension.Extension) {
	go idlememory.Release()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := flaghelp.Install(newRootCommand(plugins)).ExecuteContext(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "mesh-controller:", err)
		os.Exit(1)
	}
}

func newRootCommand(plugins []extension.Extension) *cobra.Command {
	root := &cobra.Command{
		Use:           "mesh-controller",
		Short:         "Run the mesh's control plane",
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       versionFromBuildInfo(),
	}
	initialise := &cobra.Command{Use: "init", Short: "Initialise a new mesh"}
	initialise.AddCommand(newAdoptInstallerStateCommand())
	root.AddCommand(newServeCommand(plugins), newCheckPluginsCommand(plugins), initialise)
	return root
}

func newServeCommand(plugins []extension.Extension) *cobra.Command {
	var file, roles, level string
	cmd := &cobra.Command{
		Use:     "serve --config FILE|JSON",
		Short:   "Run the controller until it receives SIGTERM",
		Example: "  mesh-controller serve --config controller.json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var threshold slog.Level
			if err := threshold.UnmarshalText([]byte(level)); err != nil {
				return fmt.Errorf("--log-level: %w", err)
			}
			log := slog.New(slog.NewJSONHandler(os.Stderr, &slog.HandlerOptions{Level: threshold}))
			config, err := reconcile.Load(file)
			if err != nil {
				return err
			}
			if v := versionFromBuildInfo(); v != unversioned || config.Version == "" {
				config.Version = v
			}
			if config.Roles, err = parseRoles(roles); err != nil {
				return err
			}
			config.Plugins, config.PluginSources = withAdded(plugins)
			return runController(cmd.Context(), config, log)
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "path of the JSON configuration file, or the JSON itself")
	cmd.Flags().StringVar(&roles, "roles", "all",
		"comma-separated background work for this process to run: \"scheduler\" (scheduling), \"controllers\" (all other reconcilers) or \"all\"")
	cmd.Flags().StringVar(&level, "log-level", "info", "minimum log level: debug, info, warn or error")
	_ = cmd.MarkFlagRequired("config")
	return cmd
}

// parseRoles parses the --roles flag. A nil result means all roles.
func parseRoles(text string) ([]string, error) {
	if text == "all" || text == "" {
		return nil, nil
	}
	roles := strings.Split(text, ",")
	for _, role := range roles {
		if role != extension.RoleControllers && role != extension.RoleScheduler {
			return nil, fmt.Errorf("--roles: unknown role %q: expected controllers, scheduler or all", role)
		}
	}
	return roles, nil
}

func runController(ctx context.Context, config reconcile.Config, log *slog.Logger) error {
	controller, err := reconcile.New(ctx, config, log)
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	defer controller.Close()
	return controller.Serve(ctx)
}

func newAdoptInstallerStateCommand() *cobra.Command {
	var file, state string
	cmd := &cobra.Command{
		Use:     "adopt --config FILE --state FILE",
		Short:   "Import the installer's state into the database, and print the first node's initial declaration",
		Example: "  mesh-controller init adopt --config controller.json --state state.json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), 5*time.Minute)
			defer cancel()
			config, err := reconcile.Load(file)
			if err != nil {
				return err
			}
			data, err := os.ReadFile(state)
			if err != nil {
				return err
			}
			return importInstallerState(ctx, cmd.OutOrStdout(), config, data)
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "path of the JSON configuration file")
	cmd.Flags().StringVar(&state, "state", "", "path of the JSON file with the installer's state")
	_ = cmd.MarkFlagRequired("config")
	_ = cmd.MarkFlagRequired("state")
	return cmd
}

func importInstallerState(ctx context.Context, out io.Writer, config reconcile.Config, data []byte) error {
	var in reconcile.AdoptInput
	decoder := json.NewDecoder(strings.NewReader(string(data)))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&in); err != nil {
		return fmt.Errorf("decode the installer's state file: %w", err)
	}
	in.Config = config
	pool, err := store.WaitOpen(ctx, config.Database)
	if err != nil {
		return err
	}
	defer pool.Close()
	adopted, err := reconcile.Adopt(ctx, pool, in)
	if err != nil {
		return err
	}
	if err := json.NewEncoder(out).Encode(adopted); err != nil {
		return errors.Join(errors.New("write the node's first declaration as JSON"), err)
	}
	return nil
}

// unversioned is the version that Go reports for a binary that was not built from a tagged release. A
// controller compiled by the mesh's own builder has this version.
const unversioned = "(devel)"

func versionFromBuildInfo() string {
	info, ok := debug.ReadBuildInfo()
	if !ok || info.Main.Version == "" {
		return unversioned
	}
	return info.Main.Version
}
