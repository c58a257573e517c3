package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/idlememory"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/succession"
	"github.com/mesh-control/mesh/schema"
)

// options are the flags of every command.
type options struct {
	root, name, config, file         string
	tokenFile                        string
	address, publicAddress, engine   string
	detach, services, images, asJSON bool
}

func rootCommand() *cobra.Command {
	o := &options{}
	root := &cobra.Command{
		Use:           "mesh-host",
		Short:         "Apply the mesh's declarations to this machine",
		Version:       version,
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	flags := root.PersistentFlags()
	flags.StringVar(&o.root, "root", "", "deploy files under this directory instead of /, and keep host state in <root>/state instead of /var/lib/mesh/host")
	flags.StringVar(&o.name, "name", "", "name of this node in the mesh")
	flags.StringVar(&o.config, "config", "", "configuration file (default: config.json in the state directory)")
	run := &cobra.Command{
		Use:     "run",
		Short:   "Run the host, which receives and applies this node's declarations",
		Example: "  mesh-host run --detach",
		RunE:    o.runHost,
	}
	run.Flags().BoolVar(&o.detach, "detach", false,
		"run in the background; when run as root on a systemd machine, also install a unit that starts the host at boot")
	status := &cobra.Command{
		Use:     "status",
		Short:   "Show the state of each resource on this node",
		Example: "  mesh-host status --json",
		RunE:    o.printStatus,
	}
	status.Flags().BoolVar(&o.asJSON, "json", false, "print the node's status report as JSON")
	plan := &cobra.Command{
		Use:     "plan",
		Short:   "Show what applying a declaration (the node's desired state) would change on this machine",
		Example: "  mesh-host plan --file declaration.json",
		RunE:    o.printPlan,
	}
	plan.Flags().StringVar(&o.file, "file", "", "file with the signed declaration to preview (default: the last declaration that this host accepted)")
	apply := &cobra.Command{
		Use:     "apply",
		Short:   "Apply a signed declaration from a file, without the broker",
		Example: "  mesh-host apply --file declaration.json",
		RunE:    o.applyDeclaration,
	}
	apply.Flags().StringVar(&o.file, "file", "", "file with the signed declaration to apply (default: the last declaration that this host accepted)")
	stop := &cobra.Command{
		Use:     "stop",
		Short:   "Stop the mesh-host agent; the node's containers and services keep running unless you pass --services",
		Example: "  mesh-host stop\n  mesh-host stop --services --images",
		RunE:    o.runStopCommand,
	}
	stop.Flags().BoolVar(&o.services, "services", false, "also stop the containers and services that the host created")
	stop.Flags().BoolVar(&o.images, "images", false, "with --services, also remove the images that the host pulled")
	root.AddCommand(
		&cobra.Command{
			Use:     "init",
			Short:   "Generate this node's key pairs and print the public keys",
			Example: "  mesh-host init --name n2",
			RunE:    o.initNodeKeys,
		},
		run, status, plan, apply, stop,
		&cobra.Command{Use: "guard", Short: "Supervise a host upgrade and roll it back if it fails", Hidden: true, RunE: o.runUpgradeGuard},
	)
	for _, sub := range root.Commands() {
		sub.Args = cobra.NoArgs
	}
	root.AddCommand(o.joinCommand(), o.firewallCommand())
	root.PersistentPreRunE = func(*cobra.Command, []string) error { return o.makePathsAbsolute() }
	return root
}

// makePathsAbsolute resolves the path flags, because a detached host has a different working directory.
func (o *options) makePathsAbsolute() (err error) {
	for _, name := range []*string{&o.root, &o.config, &o.file} {
		if *name == "" {
			continue
		}
		if *name, err = filepath.Abs(*name); err != nil {
			return err
		}
	}
	return nil
}

func (o *options) layout() host.Layout { return host.NewLayout(o.root) }

func (o *options) configFile() string { return cmp.Or(o.config, o.layout().ConfigFile()) }

func (o *options) loadConfig() (host.Config, error) {
	name := o.configFile()
	config, err := host.LoadConfig(name)
	if err != nil {
		return config, err
	}
	if o.name != "" && o.name != config.Node {
		return config, fmt.Errorf("--name is %q, but the file %s is the configuration of node %q", o.name, name, config.Node)
	}
	config.Version = version
	return config, nil
}

func (o *options) initNodeKeys(cmd *cobra.Command, _ []string) error {
	if o.name == "" {
		return errors.New("init needs --name, the node's name")
	}
	identity, err := host.LoadIdentity(o.layout())
	if err != nil {
		return err
	}
	return printJSON(cmd.OutOrStdout(), identity.Public(o.name))
}

func printJSON(w io.Writer, v any) error {
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	return encoder.Encode(v)
}

func (o *options) openHost() (*host.Host, error) {
	config, err := o.loadConfig()
	if err != nil {
		return nil, err
	}
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	return host.Open(config, o.layout(), log)
}

func (o *options) runHost(cmd *cobra.Command, _ []string) error {
	if o.detach {
		return o.startDetached(cmd)
	}
	err := o.serveNode(cmd.Context())
	if errors.Is(err, host.ErrHandover) {
		return o.startUpgradeWatchdog()
	}
	return err
}

// serveNode runs the host until it is stopped or hands over to a newer version. If an earlier upgrade
// installed a different mesh-host binary, serveNode execs that binary instead.
func (o *options) serveNode(ctx context.Context) error {
	config, err := o.loadConfig()
	if err != nil {
		return err
	}
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	config.Succession = true
	config.Protect = !config.LeaveDiskAndMemory && os.Getenv("MESH_HOST_PROTECT") != "off"
	if config.Program, err = succession.Elect(o.layout().State); err != nil {
		log.Error("failed to switch to the selected host binary", "error", err)
	}
	config.Version = cmp.Or(config.Program.Version, config.Version)
	h, err := host.Open(config, o.layout(), log)
	if err != nil {
		return err
	}
	defer h.Close()
	removeRecord, err := h.RecordProcess()
	if err != nil {
		return err
	}
	defer removeRecord()
	go idlememory.Release()
	return h.Run(ctx)
}

func (o *options) printStatus(cmd *cobra.Command, _ []string) error {
	var report schema.Report
	err := host.CallControlSocket(cmd.Context(), o.layout(), http.MethodGet, "/status", nil, &report)
	if errors.Is(err, host.ErrNotRunning) {
		report, err = o.readStatusWithoutDaemon(cmd.Context())
	}
	if err != nil {
		return err
	}
	if o.asJSON {
		return printJSON(cmd.OutOrStdout(), report)
	}
	out := cmd.OutOrStdout()
	faults := report.Faults()
	for _, r := range report.Resources {
		fmt.Fprintf(out, "%-10s %-10s %s", r.Phase, r.Type, r.ID)
		if r.Restarts > 0 {
			fmt.Fprintf(out, " (%d restarts)", r.Restarts)
		}
		for _, note := range []string{r.Drift, schema.JoinOutput(r.Message, faults[r.ID].Output)} {
			if note != "" {
				fmt.Fprintf(out, ": %s", note)
			}
		}
		fmt.Fprintln(out)
	}
	fmt.Fprintln(out, host.Summary(report))
	var broker schema.BrokerStatus
	if text := report.Inventory[schema.InventoryBroker]; text != nil {
		if err := json.Unmarshal(text, &broker); err != nil {
			return err
		}
	}
	if broker.Problem != "" {
		fmt.Fprintln(out, broker.Problem)
	}
	if broker.Fix != "" {
		fmt.Fprintln(out, "fix: "+broker.Fix)
	}
	return nil
}

func (o *options) readStatusWithoutDaemon(ctx context.Context) (schema.Report, error) {
	h, err := o.openHost()
	if err != nil {
		return schema.Report{}, err
	}
	defer h.Close()
	return h.Observe(ctx), nil
}

func (o *options) printPlan(cmd *cobra.Command, _ []string) error {
	steps, err := o.fetchOrComputePlanSteps(cmd.Context())
	if err != nil {
		return err
	}
	for _, step := range steps {
		fmt.Fprintln(cmd.OutOrStdout(), step)
	}
	if len(steps) == 0 {
		fmt.Fprintln(cmd.OutOrStdout(), "nothing to do")
	}
	return nil
}

func (o *options) fetchOrComputePlanSteps(ctx context.Context) (steps []host.Step, err error) {
	method, body := http.MethodGet, []byte(nil)
	if o.file != "" {
		method = http.MethodPost
		if body, err = os.ReadFile(o.file); err != nil {
			return nil, err
		}
	}
	err = host.CallControlSocket(ctx, o.layout(), method, "/plan", bytes.NewReader(body), &steps)
	if !errors.Is(err, host.ErrNotRunning) {
		return steps, err
	}
	h, err := o.openHost()
	if err != nil {
		return nil, err
	}
	defer h.Close()
	if o.file == "" {
		return h.Plan(ctx)
	}
	return h.PlanFor(ctx, o.file, body)
}

func (o *options) applyDeclaration(cmd *cobra.Command, _ []string) error {
	var data []byte
	if o.file != "" {
		var err error
		if data, err = os.ReadFile(o.file); err != nil {
			return err
		}
		var generation int64
		err = host.CallControlSocket(cmd.Context(), o.layout(), http.MethodPost, "/apply", bytes.NewReader(data), &generation)
		if err == nil {
			return o.awaitGeneration(cmd, generation)
		}
		if !errors.Is(err, host.ErrNotRunning) {
			return err
		}
	}
	h, err := o.openHost()
	if err != nil {
		return err
	}
	defer h.Close()
	if o.file != "" {
		if err := h.Accept(o.file, data); err != nil {
			return err
		}
	}
	serving, stop := context.WithCancel(cmd.Context())
	served := make(chan struct{})
	go func() { defer close(served); h.Serve(serving) }()
	outcome, cause, err := h.Converge(cmd.Context())
	stop()
	<-served
	if err != nil {
		return err
	}
	return reportApplyOutcome(cmd.OutOrStdout(), outcome, cause, h.Report(cmd.Context()))
}

func reportApplyOutcome(w io.Writer, outcome, cause string, report schema.Report) error {
	if outcome != host.OutcomeApplied {
		fault := report.ModuleFault(report.Failures().Module())
		return fmt.Errorf("%s: %s", outcome, schema.JoinOutput(cause, fault.Output))
	}
	_, err := fmt.Fprintln(w, outcome)
	return err
}

// awaitGeneration waits for the running host to finish applying the declaration with the given generation
// number, and reports the outcome.
func (o *options) awaitGeneration(cmd *cobra.Command, generation int64) error {
	for {
		var r schema.Report
		if err := host.CallControlSocket(cmd.Context(), o.layout(), http.MethodGet, "/status", nil, &r); err != nil {
			return err
		}
		if r.Seen > generation {
			return fmt.Errorf("the declaration (generation %d) was superseded by generation %d before its result was reported", generation, r.Seen)
		}
		if r.Outcome != "" {
			return reportApplyOutcome(cmd.OutOrStdout(), r.Outcome, r.Cause, r)
		}
		if !backoff.Sleep(cmd.Context(), 200*time.Millisecond) {
			return cmd.Context().Err()
		}
	}
}

func (o *options) runStopCommand(cmd *cobra.Command, _ []string) error {
	if o.images && !o.services {
		return errors.New("--images requires --services: images cannot be removed while containers are still running")
	}
	pid, err := o.stopHostProcess(cmd.Context())
	if err != nil {
		return err
	}
	if pid == 0 {
		fmt.Fprintln(cmd.OutOrStdout(), "no host is running")
	} else {
		fmt.Fprintf(cmd.OutOrStdout(), "host %d stopped\n", pid)
	}
	if !o.services {
		return nil
	}
	h, err := o.openHost()
	if err != nil {
		return err
	}
	defer h.Close()
	if err := h.Dismantle(cmd.Context()); err != nil {
		return err
	}
	fmt.Fprintln(cmd.OutOrStdout(), "containers and services stopped")
	if !o.images {
		return nil
	}
	if err := h.RemoveImages(cmd.Context()); err != nil {
		return err
	}
	fmt.Fprintln(cmd.OutOrStdout(), "images removed")
	return nil
}
