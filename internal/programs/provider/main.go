package provider

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/internal/programs/provider/grants"
	"github.com/mesh-control/mesh/internal/protocol/databasetool"
)

// Server is a database server that serves several modules. Each of its methods can be repeated.
type Server interface {
	// Serve runs the server until ctx is done or it fails. The other methods are called meanwhile.
	Serve(ctx context.Context) error
	// Check fails if the provider cannot connect to its server. It runs in another process than Serve.
	Check(ctx context.Context) error
	// Databases lists all databases, including those that belong to no module.
	Databases(ctx context.Context) ([]string, error)
	CreateDatabase(ctx context.Context, name string) error
	// DropDatabase deletes a database and its revoked users.
	DropDatabase(ctx context.Context, name string, users []string) error
	// Enable makes a grant's login work for its database and the extra ones of that, and for no other.
	Enable(ctx context.Context, g grants.Grant) error
	// Revoke disables a login. Its connections stay open unless disconnect is set.
	Revoke(ctx context.Context, user string, disconnect bool) error
}

// Tool implements the commands of package [databasetool]. It runs in another process than the [Server].
type Tool interface {
	Dump(ctx context.Context, database string, to io.Writer) error
	// Size returns the number of bytes that a database uses on disk.
	Size(ctx context.Context, database string) (int64, error)
	Stage(ctx context.Context, r Restore, from io.Reader) error
	Try(ctx context.Context, r Restore, from io.Reader) error
	Swap(ctx context.Context, r Restore) error
	Commit(ctx context.Context, r Restore) error
	// Revert retains the new content under the name keep, unless that is empty, and returns a description of its place.
	Revert(ctx context.Context, r Restore, keep string) (kept string, err error)
}

// ExtrasTool is the [Tool] of a provider with extra databases.
type ExtrasTool interface {
	// Extras returns the full names of a database's extra ones.
	Extras(ctx context.Context, main string) ([]string, error)
	CreateExtra(ctx context.Context, main, name string) error
	// DropExtra does nothing if the database has data.
	DropExtra(ctx context.Context, name string) error
}

// Restore identifies the replacement of one database's content.
type Restore struct{ Database, ID string }

// Program describes a provider's executable.
type Program struct {
	Provision string
	// ServerProgram prints its version for --version. OwnVersionFile, if set, is where it records that in the data directory.
	ServerProgram, OwnVersionFile string
	// NewServer defines the server's flags. data is the data directory, and is also the argument of NewTool.
	NewServer func(data string, flags *flag.FlagSet, log *slog.Logger) Server
	NewTool   func(data string) Tool
}

// dataVariable is not a flag, because the host passes none to the tool.
const dataVariable = "MESH_PROVIDER_DATA"

const pollInterval = 2 * time.Second

// Main runs the command "serve" or "check", or one of the tool's, and exits after an error.
func (p Program) Main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	var err error
	switch data, args := os.Getenv(dataVariable), os.Args[1:]; {
	case data == "":
		err = errors.New("set " + dataVariable + " to the data directory")
	case len(args) > 0 && args[0] == "serve":
		err = p.serve(ctx, data, args[1:])
	case len(args) > 0 && args[0] == "check":
		flags := flag.NewFlagSet("check", flag.ExitOnError)
		server := p.NewServer(data, flags, slog.New(slog.DiscardHandler))
		if err = flags.Parse(args[1:]); err == nil {
			err = server.Check(ctx)
		}
	default:
		err = runTool(ctx, p.NewTool(data), args)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func (p Program) serve(ctx context.Context, data string, args []string) error {
	log := slog.New(slog.NewJSONHandler(os.Stderr, nil))
	flags := flag.NewFlagSet("serve", flag.ExitOnError)
	r := &reconciler{provision: p.Provision, server: p.NewServer(data, flags, log), data: data, log: log}
	flags.StringVar(&r.directory, "grants", "", "directory in which Mesh writes a grant file for each login")
	if err := flags.Parse(args); err != nil || r.directory == "" || flags.NArg() > 0 {
		return errors.New("serve needs --grants, and takes no positional arguments")
	}
	if err := finishConversion(ctx, data); err != nil {
		return err
	}
	lock, err := Lock(data + "/" + LockFile) // a replaced container may still be stopping
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := errors.Join(p.checkVersion(ctx, data), r.loadState()); err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return r.server.Serve(ctx) })
	group.Go(func() error {
		grants.Watch(ctx, r.directory, pollInterval, log, func() error { return r.reconcile(ctx) })
		return nil
	})
	return group.Wait()
}

// tableCounter is a [Tool] whose databases have tables.
type tableCounter interface {
	CountTables(ctx context.Context, database string) (int, error)
}

func runTool(ctx context.Context, tool Tool, args []string) error {
	usage := errors.New("usage: serve --grants DIR | check | dump|size DATABASE | try|open|stage|swap|commit DATABASE ID | revert DATABASE ID [KEEP]")
	if len(args) < 2 || slices.ContainsFunc(args, func(name string) bool { return !grants.Identifier.MatchString(name) }) {
		return usage
	}
	if args[0] == databasetool.Dump && len(args) == 2 {
		return tool.Dump(ctx, args[1], os.Stdout)
	}
	if args[0] == databasetool.Size && len(args) == 2 {
		size, err := tool.Size(ctx, args[1])
		if err == nil {
			fmt.Println(size)
		}
		return err
	}
	if counter, supported := tool.(tableCounter); supported && args[0] == databasetool.Tables && len(args) == 2 {
		count, err := counter.CountTables(ctx, args[1])
		if err != nil {
			return err
		}
		fmt.Println(count)
		return nil
	}
	namesExtra := len(args) == 3 && grants.ExtrasOf(args[1], args[2]) != nil
	switch extras, supported := tool.(ExtrasTool); {
	case supported && args[0] == databasetool.Extras && len(args) == 2:
		names, err := extras.Extras(ctx, args[1])
		if err != nil {
			return err
		}
		fmt.Println(strings.Join(names, "\n"))
		return nil
	case supported && args[0] == databasetool.DropExtra && namesExtra:
		return extras.DropExtra(ctx, args[2])
	case supported && args[0] == databasetool.CreateExtra && namesExtra:
		return extras.CreateExtra(ctx, args[1], args[2])
	}
	keep := ""
	if args[0] == databasetool.Revert && len(args) == 4 {
		args, keep = args[:3], args[3]
	}
	if len(args) != 3 {
		return usage
	}
	switch r := (Restore{Database: args[1], ID: args[2]}); args[0] {
	case databasetool.Open:
		if opener, supported := tool.(ScratchOpener); supported {
			return serveScratch(ctx, opener, r, os.Stdin, os.Stdout)
		}
	case databasetool.Stage:
		return tool.Stage(ctx, r, os.Stdin)
	case databasetool.Try:
		return tool.Try(ctx, r, os.Stdin)
	case databasetool.Swap:
		return tool.Swap(ctx, r)
	case databasetool.Commit:
		return tool.Commit(ctx, r)
	case databasetool.Revert:
		kept, err := tool.Revert(ctx, r, keep)
		fmt.Print(kept)
		return err
	}
	return usage
}
