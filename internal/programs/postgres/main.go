package postgres

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/idlememory"
	"github.com/mesh-control/mesh/internal/programs/provider/grants"
)

type options struct {
	host, user, passwordFile, socket, grants string
	tls, tlsFile, data, extensions, member   string
	port, databaseConnections                int
	interval                                 time.Duration
}

// Main runs the program, and exits if it fails.
func Main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	var o options
	flag.StringVar(&o.host, "host", "127.0.0.1", "PostgreSQL host")
	flag.IntVar(&o.port, "port", 5432, "PostgreSQL port")
	flag.StringVar(&o.user, "user", "postgres", "name of the superuser")
	flag.StringVar(&o.passwordFile, "password-file", "", "file with the superuser's password")
	flag.StringVar(&o.socket, "socket", "", "path of the server's Unix socket, used to reset the superuser's password to match --password-file")
	flag.StringVar(&o.grants, "grants", "", "directory in which Mesh writes a grant file (role, password and database) for each consuming module")
	flag.StringVar(&o.tls, "tls", tlsOff, "TLS on the server: off, on or required")
	flag.StringVar(&o.tlsFile, "tls-file", "", "PEM file with the server's certificate chain and key")
	flag.StringVar(&o.data, "data", "", "the server's data directory, in which --tls is applied")
	flag.StringVar(&o.extensions, "extensions", "", "extensions that consumers may require, separated by commas")
	flag.StringVar(&o.member, "member", "", "this node, if it is a member of postgres-cluster; --host is then the directory of its socket")
	flag.IntVar(&o.databaseConnections, "database-connections", 0, "connection limit of each database; 0 is half of the server's")
	flag.DurationVar(&o.interval, "interval", 2*time.Second, "how often to reconcile PostgreSQL's roles and databases with the grant files")
	check := flag.Bool("check", false, "connect to PostgreSQL as the provisioner does, and exit")
	flag.Parse()
	if o.passwordFile+o.member == "" || (o.grants == "" && !*check) || flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "provisioner: --password-file and --grants are required, and positional arguments are not allowed")
		os.Exit(2)
	}
	if o.tls != tlsOff && ((o.tls != tlsOn && o.tls != tlsRequired) || o.tlsFile == "" || o.data == "") {
		fmt.Fprintln(os.Stderr, "provisioner: --tls must be off, on or required, and the last two need --tls-file and --data")
		os.Exit(2)
	}
	if *check {
		if err := checkConnection(ctx, o); err != nil {
			fmt.Fprintln(os.Stderr, "provisioner:", err)
			os.Exit(1)
		}
		return
	}
	log := slog.New(slog.NewJSONHandler(os.Stderr, nil))
	go idlememory.Release()
	var last appliedState
	limits := limiter{options: o, log: log}
	grants.Watch(ctx, o.grants, o.interval, log, func() error {
		err := reconcileGrants(ctx, o, &last, log)
		if limitErr := limits.enforce(ctx); !errors.Is(err, grants.ErrUnreachable) {
			err = errors.Join(err, limitErr)
		}
		return err
	})
}
