package streams

import (
	"context"
	"net"
	"sync/atomic"

	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/command"
)

// PastReader has the programs of the streams that read a backup or restore point.
type PastReader interface {
	SendPastFiles(ctx context.Context, grant command.PastGrant, stdio stream.Stdio) error
	ExportPastDatabase(ctx context.Context, grant command.PastGrant, stdio stream.Stdio) error
	// OpenPastDatabase calls ready before it prints the login. The port is on the loopback address of the provider's container, or 0
	// if the copy is on the provider's own server.
	OpenPastDatabase(ctx context.Context, grant command.PastGrant, stdio stream.Stdio, ready func(port uint16)) error
}

type dialFunc func(context.Context) (*net.TCPConn, error)

func (s *Server) openPastFiles(ctx context.Context, order command.Order, grant command.TunnelGrant) error {
	if len(grant.Past.Files) == 0 {
		return command.Refuse(command.Malformed, "the stream's grant names no files")
	}
	return s.serve(ctx, order, grant, stream.Target{Exec: func(ctx context.Context, stdio stream.Stdio) (int, error) {
		return 0, streamError(s.config.Past.SendPastFiles(ctx, *grant.Past, stdio))
	}})
}

func (s *Server) openPastDatabase(ctx context.Context, order command.Order, grant command.TunnelGrant) error {
	switch database := grant.Past.Database; {
	case database == nil:
		return command.Refuse(command.Malformed, "the stream's grant names no database")
	case database.Operation == command.DatabaseConnect:
		return s.serve(ctx, order, grant, s.newPastConnection(*grant.Past))
	case database.Operation == command.DatabaseExport:
		return s.serve(ctx, order, grant, stream.Target{Exec: func(ctx context.Context, stdio stream.Stdio) (int, error) {
			return 0, streamError(s.config.Past.ExportPastDatabase(ctx, *grant.Past, stdio))
		}})
	default:
		return command.Refuse(command.Malformed, "the operation %q does not apply to a backup", database.Operation)
	}
}

// newPastConnection returns a target whose port leads to the copy that its program has loaded, and only while that program runs.
func (s *Server) newPastConnection(past command.PastGrant) stream.Target {
	var current atomic.Pointer[dialFunc]
	return stream.Target{
		Exec: func(ctx context.Context, stdio stream.Stdio) (int, error) {
			defer current.Store(nil)
			ready := func(port uint16) { current.Store(new(s.scratchDialer(*past.Database, port))) }
			return 0, streamError(s.config.Past.OpenPastDatabase(ctx, past, stdio, ready))
		},
		Ports: []uint16{past.Database.Port},
		Dial: func(ctx context.Context, _ uint16) (*net.TCPConn, error) {
			dial := current.Load()
			if dial == nil {
				return nil, stream.Errorf(command.NotRunning, "the copy of backup %s is not open", past.Backup)
			}
			conn, err := (*dial)(ctx)
			return conn, streamError(err)
		},
	}
}

func (s *Server) scratchDialer(database command.DatabaseGrant, port uint16) dialFunc {
	if port == 0 {
		return func(ctx context.Context) (*net.TCPConn, error) { return dialDatabase(ctx, database) }
	}
	return func(ctx context.Context) (*net.TCPConn, error) {
		server, err := s.findOwner(ctx, command.TunnelGrant{Resource: database.Part.Provider + "/server"})
		if err != nil {
			return nil, err
		}
		return server.dial(ctx, port)
	}
}
