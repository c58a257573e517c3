package machines

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mesh-control/mesh/cmd/internal/acmeoffer"
	"github.com/mesh-control/mesh/cmd/mesh/internal/backups"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/contexts"
	"github.com/mesh-control/mesh/cmd/mesh/internal/deploys"
	"github.com/mesh-control/mesh/cmd/mesh/internal/remote"
	"github.com/mesh-control/mesh/cmd/mesh/internal/server"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// ServerSetup is one run of mesh setup. Its steps are in the CLI because most precede the controller, or need the user's SSH login.
type ServerSetup struct {
	*cli.App
	domain, Name, releaseLocation, dir string
	address, publicAddress             string
	Join                               string
	upgrade, behindProxy, complete     bool
	newKeys                            bool
	recovery                           recoveryFlags
	certificates                       acmeoffer.Offer
	backup                             api.BackupTarget
	backupFlags                        backups.TargetFlags

	release server.Release
	Server  *server.Server
	Client  *apiclient.Client
}

func setupCommand(a *cli.App) *cobra.Command {
	s := &ServerSetup{App: a}
	command := &cobra.Command{
		Use:   "setup USER@HOST [--domain DOMAIN | --join NODE | --upgrade | --new-keys | --recover TARGET]",
		Short: "Install a mesh on a server, add a server to it, upgrade it, or recover it, through SSH",
		Long: "Install a mesh on a server through your ssh, as root or with sudo. The command stores a context, starts\n" +
			"the ingress, checks DNS, and offers Let's Encrypt and backups. The server needs only the ports 22, 80\n" +
			"and 443. Other commands then use port 443, or SSH while that does not respond.\n\n" +
			"With --recover, it brings a lost mesh back on a new server, from its backup target. It shows each\n" +
			"module's backup and asks, rejoins the surviving nodes, updates the context, and requests each route.\n" +
			"The recovery key is not stored on the server. See docs/operations/recovery.md.\n\n" +
			"It is safe to repeat: it resumes, and upgrades nothing without --upgrade. With -y or without a terminal,\n" +
			"it declines the offers that no flag accepts. For another SSH port, write ssh://USER@HOST:PORT.",
		Example: "  mesh setup root@203.0.113.5 --domain example.org\n  mesh setup root@203.0.113.6 --join n2\n" +
			"  mesh setup root@203.0.113.5 --upgrade --release dist\n  mesh setup root@203.0.113.5 --new-keys\n" +
			"  mesh setup root@203.0.113.9 --recover /mnt/backups --key-file recovery.key",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := s.checkFlags(cmd, args[0]); err != nil {
				return cli.UsageError("%v", err)
			}
			ctx := cmd.Context()
			if cmd.Flags().Changed("timeout") { // the default is too short for an upload
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, a.Timeout)
				defer cancel()
			}
			return explainSetupError(ctx, s.run(ctx, args[0]), args[0])
		},
	}
	flags := command.Flags()
	flags.StringVar(&s.domain, "domain", "", "domain under which applications get their host names; point *.DOMAIN at the server")
	flags.StringVar(&s.Name, "name", "", "name of the stored context (default: the domain, or else the host)")
	flags.StringVar(&s.releaseLocation, "release", "", "URL of a release, or a local directory to upload (default: the published release of this CLI)")
	flags.BoolVar(&s.complete, "complete", false, "also install Go and its modules, for plugins or a server without internet access")
	flags.StringVar(&s.dir, "dir", "/srv/mesh", "directory of the installation on the server")
	flags.StringVar(&s.address, "address", "", "the server's own IPv4 address for other nodes (default: that of its default route)")
	flags.StringVar(&s.publicAddress, "public-address", "", "address or name that NAT maps to the server (default: HOST's address, unless it is the server's own)")
	flags.BoolVar(&s.behindProxy, "behind-proxy", false, "leave the ports 80 and 443 to the server's own web server, which must forward to 7480 and 7483")
	flags.StringVar(&s.Join, "join", "", "add the server to the current context's mesh, under the name `NODE`")
	flags.BoolVar(&s.upgrade, "upgrade", false, "upgrade the mesh that is installed on the server, with its nodes' hosts, its ingress and its databases")
	flags.BoolVar(&s.newKeys, "new-keys", false, "replace every key and password of the mesh on the server, as after a theft, and rejoin its other nodes")
	flags.StringVar(&s.backup.Location, "backup", "", "S3 URL, or directory on the server, for hourly backups; without --key-file, a recovery key is created")
	flags.StringVar(&s.recovery.target, "recover", "", "recover a lost mesh from its backup `TARGET`: an S3 URL, or a directory on the server; needs --key-file")
	flags.StringSliceVar(&s.recovery.lost, "lost", nil, "with --recover, another `NODE` that was lost, whose replacement gets its data; may be repeated")
	flags.BoolVar(&s.recovery.rehearse, "rehearse", false,
		"with --recover, recover a copy beside the running mesh; it only reads the target, and the server loses its outbound network")
	s.backupFlags.AddTo(command)
	s.certificates.AddFlags(flags)
	return command
}

// checkFlags finds mistakes before the server is changed.
func (s *ServerSetup) checkFlags(cmd *cobra.Command, destination string) (err error) {
	if err := errors.Join(remote.CheckDestination(destination), s.checkFlagsOfMode(cmd)); err != nil {
		return err
	}
	s.domain = cmdline.HostNameArgument(s.domain)
	address, _ := netip.ParseAddr(s.address)
	switch {
	case s.domain != "" && schema.CheckHostName(s.domain) != nil:
		return fmt.Errorf("--domain: %w", schema.CheckHostName(s.domain))
	case s.Name != "" && contexts.CheckName(s.Name) != nil:
		return fmt.Errorf("--name: %w", contexts.CheckName(s.Name))
	case s.address != "" && !address.Is4():
		return fmt.Errorf("--address %s: expected an IPv4 address", s.address)
	case !path.IsAbs(s.dir):
		return fmt.Errorf("--dir %s: expected an absolute path on the server", s.dir)
	case s.recovery.rehearse && s.recovery.target == "":
		return errors.New("--rehearse requires --recover")
	case s.recovery.rehearse && len(s.recovery.lost) > 0:
		return errors.New("a rehearsal has no other node, so omit --lost")
	case s.recovery.target != "":
		if err := s.recovery.readSecrets(cmd.Context(), s.App, s.backupFlags); err != nil {
			return err
		}
	case len(s.recovery.lost) > 0:
		return errors.New("--lost requires --recover")
	case s.backup.Location == "" && s.backupFlags != backups.TargetFlags{}:
		return errors.New("--key-file and the --s3 flags require --backup or --recover")
	case s.backup.Location != "":
		if s.backup, err = backups.ReadTargetAccess(cmd.Context(), s.App, s.backup.Location, s.backupFlags); err != nil {
			return err
		}
	}
	if s.release, err = server.FindRelease(cmp.Or(s.releaseLocation, s.ReleaseURL)); err != nil {
		return fmt.Errorf("--release: %w", err)
	}
	s.release.Complete = s.complete
	return s.certificates.Prepare(s.canAsk())
}

func (s *ServerSetup) checkFlagsOfMode(cmd *cobra.Command) (err error) {
	var allowed []string
	switch {
	case s.Join != "":
		allowed = []string{"join", "release", "address", "public-address"}
	case cmd.Flags().Changed("join"):
		return errors.New("--join needs the new node's name, such as n2")
	case s.ContextPath != "":
		return errors.New("--context applies only to --join; --name names the context of a new mesh")
	case s.recovery.target != "":
		allowed = []string{
			"recover", "key-file", "s3-credentials-file", "s3-region", "s3-ca", "lost", "name", "release", "complete", "dir", "address", "public-address",
			"rehearse",
		}
	case cmd.Flags().Changed("recover"): // an unset variable must not install a new mesh
		return errors.New("--recover needs the backup target, such as /mnt/backups or https://s3.example.com/BUCKET")
	case s.newKeys:
		allowed = []string{"new-keys", "dir"}
	case s.upgrade:
		allowed = []string{"upgrade", "release", "complete", "dir"}
	default:
		return nil
	}
	cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
		if flag.Changed && !slices.Contains(allowed, flag.Name) {
			err = fmt.Errorf("--%s cannot be combined with --%s", allowed[0], flag.Name)
		}
	})
	return err
}

func explainSetupError(ctx context.Context, err error, destination string) error {
	const continues = "; an installer that has started on the server runs to its end"
	const resume = "run the same command again to resume"
	switch {
	case err == nil:
		return nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return &cli.ExitError{Code: cli.ExitTimeout, Message: "timed out" + continues, Hints: []string{resume}}
	case ctx.Err() != nil:
		return &cli.ExitError{Code: cli.ExitInterrupted, Message: "interrupted" + continues, Hints: []string{resume}}
	case errors.Is(err, remote.ErrConnection):
		return &cli.ExitError{Code: cli.ExitUnreachable, Message: err.Error(), Hints: []string{"once ssh " + destination + " works without a warning, " + resume}}
	}
	return err
}

func (s *ServerSetup) run(ctx context.Context, destination string) error {
	host, err := remote.New(ctx, destination)
	if err != nil {
		return err
	}
	defer host.Close()
	s.announce("connecting to %s", destination)
	if err := s.logIn(ctx, host, s.Stderr); err != nil {
		return err
	}
	s.Server = &server.Server{Host: host, Dir: s.dir, Log: s.Stderr}
	if err := s.inspect(ctx); err != nil {
		return err
	}
	switch {
	case s.Server.Rehearsal && !s.recovery.rehearse: // it has production's fingerprint, by which the other modes find their context
		return &cli.ExitError{Code: cli.ExitFailed, Message: destination + " has a rehearsal; nothing was changed", Hints: []string{
			"to resume it or get its context: mesh setup " + destination + " --recover TARGET --key-file KEY --rehearse",
			"to use the server for anything else, first run there: mesh-genesis uninstall --dir " + s.dir,
		}}
	case s.Join != "":
		return s.addNode(ctx)
	case s.Server.JoinedNode.Name != "" && !s.Server.Started:
		return fmt.Errorf("%s has joined a mesh as the node %s: name that mesh's first server instead", destination, s.Server.JoinedNode.Name)
	case s.recovery.target != "":
		return s.recoverMesh(ctx)
	case s.Server.Recovering:
		return &cli.ExitError{Code: cli.ExitFailed, Message: "a recovery is unfinished on " + destination + "; nothing was changed", Hints: []string{
			"resume it with: mesh setup " + destination + " --recover TARGET --key-file KEY",
		}}
	case s.upgrade:
		return s.upgradeMesh(ctx)
	case s.newKeys:
		return s.replaceKeys(ctx)
	}
	return s.setUpMesh(ctx)
}

func (s *ServerSetup) logIn(ctx context.Context, host *remote.Host, log io.Writer) error {
	return host.LogIn(ctx, log, func() ([]byte, error) {
		if !s.IsInteractive() {
			return nil, cli.UsageError("sudo on %s needs a password, and there is no terminal: connect as root, or allow sudo without one", host.Destination)
		}
		return s.PromptSecret(ctx, "password for sudo")
	})
}

// inspect reads the server's state. If its mesh has new keys, the stored contexts for the old ones follow: SSH vouches for that.
func (s *ServerSetup) inspect(ctx context.Context) error {
	if err := s.Server.Inspect(ctx); err != nil {
		return err
	}
	if s.Server.ChangingKeys || s.Server.Operator.Fingerprint == "" { // operator.json is not the present one
		return nil
	}
	return contexts.UserStore().ReplaceFingerprints(s.Server.RetiredCAs, s.Server.Operator.Fingerprint, s.Server.Host.Destination)
}

func (s *ServerSetup) upgradeMesh(ctx context.Context) error {
	destination := s.Server.Host.Destination
	if !s.Server.Installed {
		return fmt.Errorf("no mesh is installed in %s on %s: check --dir, or omit --upgrade", s.dir, destination)
	}
	if err := s.checkUpgradable(ctx); errors.Is(err, apiclient.ErrTooOldToUpgrade) { // after any other error, the installer checks
		return err
	}
	if err := s.Confirm(ctx, "upgrade the mesh on "+destination+"? Database servers restart if their images have changed."); err != nil {
		return err
	}
	if err := s.installPrograms(ctx, server.FirstMachine); err != nil {
		return err
	}
	s.announce("upgrading the mesh")
	if err := s.Server.Genesis(ctx, "upgrade", "--apply", "--all"); err != nil {
		return err
	}
	return s.PrintDone("upgraded the mesh on %s", destination)
}

// checkUpgradable precedes the new packages, which replace the programs that an older mesh needs.
func (s *ServerSetup) checkUpgradable(ctx context.Context) error {
	store := contexts.UserStore()
	s.Name = store.NameOf(s.Server.Operator.Fingerprint)
	if _, err := s.connectThroughSSH(ctx, store); err != nil {
		return err
	}
	defer s.Client.Close()
	return apiclient.CheckUpgradable(ctx, s.Client)
}

func (s *ServerSetup) installPrograms(ctx context.Context, role server.Role) error {
	s.announce("installing Mesh's programs")
	return s.Server.InstallPrograms(ctx, s.release, role)
}

// addressFlags returns the flags that mesh-genesis install and mesh-host join share.
func (s *ServerSetup) addressFlags(address, public string) (flags []string) {
	if address != "" {
		flags = append(flags, "--address="+address)
	}
	if public != "" {
		fmt.Fprintf(s.Stderr, "  the server's public address is %s\n", public)
		flags = append(flags, "--public-address="+public)
	}
	return flags
}

func (s *ServerSetup) announce(format string, args ...any) {
	fmt.Fprintf(s.Stderr, "==> "+format+"\n", args...)
}

func (s *ServerSetup) canAsk() bool { return !s.Yes && s.IsInteractive() }

// ask returns the user's answer, or "" if nobody can be asked.
func (s *ServerSetup) ask(ctx context.Context, prompt string) (string, error) {
	if !s.canAsk() {
		return "", nil
	}
	fmt.Fprint(s.Stderr, prompt, " ")
	answer, err := cli.ReadWithTimeout(ctx, s.App, "an answer", func() (string, error) { return bufio.NewReader(s.Stdin).ReadString('\n') })
	if errors.Is(err, io.EOF) {
		return "", nil
	}
	return strings.TrimSpace(answer), err
}

// quietly returns an App for one step, which asks nothing and prints its result as progress.
func (s *ServerSetup) quietly() *cli.App {
	step := *s.App
	step.Yes, step.Output, step.Stdout = true, "table", s.Stderr
	return &step
}

// deployOwnModule assigns one of Mesh's modules and releases it.
func (s *ServerSetup) deployOwnModule(ctx context.Context, build api.BuildChoice, assignment api.AssignIn) error {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	if _, err := api.AssignmentAdd.Do(ctx, s.Client, assignment); err != nil {
		return err
	}
	request := api.DeployIn{Module: assignment.Module, Build: build, Retry: true}
	return deploys.Deploy(ctx, s.quietly(), s.Client, deploys.DeployOptions{Command: "mesh deploy " + request.Module, Request: request})
}
