package mysql

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/files"
)

// loadTimeZones fills MariaDB's time zone tables from the image, unless they have those rules already. Without them, CONVERT_TZ
// returns NULL for a zone's name.
func (s *server) loadTimeZones(ctx context.Context) error {
	script, err := exec.CommandContext(ctx, "mariadb-tzinfo-to-sql", "/usr/share/zoneinfo").Output()
	if err != nil {
		return fmt.Errorf("read the image's time zones: %w; mesh-genesis upgrade-servers installs an image that has them", err)
	}
	marker, digest := filepath.Join(s.serverDirectory(), "mesh-time-zones"), fmt.Appendf(nil, "%x\n", sha256.Sum256(script))
	if loaded, _ := os.ReadFile(marker); bytes.Equal(loaded, digest) {
		return nil
	}
	if err := os.RemoveAll(marker); err != nil { // the script starts by emptying the tables
		return err
	}
	if err := s.run(ctx, bytes.NewReader(script), io.Discard, "mariadb", "--batch", "--database=mysql"); err != nil {
		return err
	}
	return files.Write(marker, digest, 0o644, files.KeepOwner)
}
