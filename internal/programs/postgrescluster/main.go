package postgrescluster

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/clusterstatus"
)

// The ports, which the two module.json files publish.
const (
	proxyPort    = 5440
	postgresPort = 5441
	patroniPort  = 5442
	etcdPeerPort = 5443
	statusPort   = 5444
	adminPort    = 5445 // leads to PostgreSQL's Unix socket
	etcdPort     = 5446 // only inside the container
)

var (
	runDirectory = filepath.Dir(clusterstatus.File)
	// recoveryRequest is the file with which the command recover addresses the running member.
	recoveryRequest = filepath.Join(runDirectory, "recover")
)

// Main runs the program, and exits if it fails.
func Main() {
	if os.Getpid() == 1 {
		os.Exit(runAsInit())
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, append(os.Args[1:], "")[0], os.Args[min(2, len(os.Args)):]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, command string, args []string) error {
	log := slog.New(slog.NewJSONHandler(os.Stderr, nil))
	flags := flag.NewFlagSet(command, flag.ExitOnError)
	var o options
	flags.StringVar(&o.node, "node", "", "name of this node")
	flags.StringVar(&o.address, "address", "", "address of this node")
	flags.StringVar(&o.members, "members", "", "JSON file that lists the members' nodes")
	flags.StringVar(&o.credentials, "credentials", "", "PEM file with the members' CA and the status token; for a member, also its certificate and key")
	flags.StringVar(&o.tlsFile, "tls-file", "", "PEM file with PostgreSQL's certificate chain and key")
	flags.StringVar(&o.data, "data", "", "directory for the data of PostgreSQL and etcd")
	flags.IntVar(&o.maxConnections, "max-connections", 100, "maximum number of concurrent connections")
	othersAreLost := flags.Bool("others-are-lost", false, "confirm that no other member will return")
	if err := flags.Parse(args); err != nil {
		return err
	}
	switch command {
	case "serve":
		return serve(ctx, o, log)
	case "proxy":
		return runProxy(ctx, o, log)
	case "check":
		status, err := readStatus()
		if err == nil && status.Problem != "" {
			err = errors.New(status.Problem)
		}
		return err
	case "recover":
		return requestRecovery(*othersAreLost)
	}
	return errors.New("usage: mesh-postgres-cluster serve|proxy|check|recover [FLAGS]")
}

type options struct {
	node, address, members, credentials, tlsFile, data string
	maxConnections                                     int
}

func readStatus() (status peerStatus, err error) {
	if info, err := os.Stat(clusterstatus.File); err != nil || time.Since(info.ModTime()) > clusterstatus.MaxAge {
		return status, errors.New("the member has not reported its status")
	}
	err = files.ReadJSON(clusterstatus.File, &status)
	return status, err
}

func requestRecovery(confirmed bool) error {
	status, err := readStatus()
	switch {
	case err != nil:
		return err
	case !status.HasData:
		return errors.New("this member has no data; run the command on another, or restore the modules from their backups")
	case status.Leader != "":
		return fmt.Errorf("the cluster needs no recovery: %s is its leader; replace a lost member with mesh node forget", status.Leader)
	case status.Superseded:
		return errors.New("a later cluster has superseded this member's data; run the command on one of its members")
	case len(status.Rivals) > 0:
		return fmt.Errorf("%s still runs, and may have writes that this member lacks; power off all members but the last leader "+
			"or synchronous standby, and run the command there", status.Rivals[0])
	case !confirmed:
		return errors.New("this discards the writes that only other members have; " +
			"if they will not return, run mesh node forget for each, and repeat this command with --others-are-lost")
	}
	if err := os.WriteFile(recoveryRequest, nil, 0o600); err != nil {
		return err
	}
	fmt.Println("this member becomes the leader; writes resume once mesh deploy postgres-cluster has added others")
	return nil
}
