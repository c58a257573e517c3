package site

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/pin/tftp/v3"
)

// serveTFTP serves iPXE, as MAC/FILE.
func (s *Site) serveTFTP(ctx context.Context, conn net.PacketConn) error {
	server := tftp.NewServer(s.sendLoader, nil)
	server.SetHook(tftpLog{ctx, s})
	defer context.AfterFunc(ctx, server.Shutdown)()
	return server.Serve(conn)
}

func (s *Site) sendLoader(name string, to io.ReaderFrom) error {
	mac, loader, _ := strings.Cut(strings.TrimPrefix(name, "/"), "/")
	if (loader != biosLoader && loader != uefiLoader) || !s.mayBoot(mac) {
		return errors.New("file not found")
	}
	file, err := os.Open(filepath.Join(s.BootDir, loader))
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = to.ReadFrom(file)
	return err
}

type tftpLog struct {
	serving context.Context
	site    *Site
}

func (l tftpLog) OnSuccess(transfer tftp.TransferStats) {
	l.site.Log.Info("sent a file by TFTP", "to", transfer.RemoteAddr, "file", transfer.Filename)
}

// OnFailure logs no warning for a transfer that has started: UEFI aborts its first one once it knows the size.
func (l tftpLog) OnFailure(transfer tftp.TransferStats, err error) {
	switch {
	case l.serving.Err() != nil:
	case transfer.Filename == "":
		l.site.Log.Warn("ignored a malformed TFTP message", "error", err)
	default:
		l.site.Log.Info("a TFTP transfer ended early", "to", transfer.RemoteAddr, "file", transfer.Filename, "reason", err)
	}
}
