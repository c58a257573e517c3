package postgres

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// Values of --tls.
const (
	tlsOff      = "off"      // leave the server's TLS settings as they are
	tlsOn       = "on"       // offer TLS
	tlsRequired = "required" // also reject TCP connections without it
)

const (
	keyPairFile = "mesh-tls.pem" // in the data directory, where only the server's user can read it
	// rejectPlaintext must be the first line of pg_hba.conf, because the first matching rule applies.
	rejectPlaintext = "hostnossl all all all reject # managed by the setting tls of Mesh's postgres module\n"
)

// configureTLS applies --tls with a reload, which restarts nothing and ends no connection. The server's container
// has no TLS options, because adding them would replace it in every existing mesh.
func (s *server) configureTLS(ctx context.Context, o options, password string) error {
	if o.data == "" {
		return nil
	}
	if o.tls != tlsOff {
		if err := s.enableTLS(ctx, o); err != nil {
			return fmt.Errorf("enable TLS: %w", err)
		}
		// PostgreSQL only logs a certificate that it cannot load. Rejecting plaintext would then lock out every client.
		if err := awaitTLS(ctx, o, password); err != nil {
			return err
		}
	}
	if err := s.setPlaintextRule(ctx, o); err != nil {
		return fmt.Errorf("update pg_hba.conf: %w", err)
	}
	return nil
}

func (s *server) enableTLS(ctx context.Context, o options) error {
	pair, err := os.ReadFile(o.tlsFile)
	if err != nil {
		return err
	}
	if _, err := tls.X509KeyPair(pair, pair); err != nil {
		return fmt.Errorf("%s: %w; upgrade the controller, which issues this file, and push again", o.tlsFile, err)
	}
	changed, err := writeDataFile(o.data, keyPairFile, pair)
	if err != nil {
		return err
	}
	var enabled bool
	const query = `SELECT current_setting('ssl')::boolean AND current_setting('ssl_cert_file') = $1 AND current_setting('ssl_key_file') = $1`
	if err := s.conn.QueryRow(ctx, query, keyPairFile).Scan(&enabled); err != nil || (enabled && !changed) {
		return err
	}
	for _, setting := range []string{"ssl_cert_file = " + quoteLiteral(keyPairFile), "ssl_key_file = " + quoteLiteral(keyPairFile), "ssl = on"} {
		if err := s.exec(ctx, "ALTER SYSTEM SET "+setting); err != nil {
			return err
		}
	}
	s.log.Info("TLS certificate installed")
	return s.exec(ctx, "SELECT pg_reload_conf()")
}

// awaitTLS waits until the server accepts a TLS connection. A reload is asynchronous.
func awaitTLS(ctx context.Context, o options, password string) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for {
		conn, err := dial(ctx, o, o.host, fmt.Sprint(o.port), password)
		if err == nil {
			_, secure := conn.PgConn().Conn().(*tls.Conn)
			_ = conn.Close(ctx)
			if secure {
				return nil
			}
		}
		select {
		case <-ctx.Done():
			return errors.Join(errors.New("the server does not accept TLS; see mesh logs postgres/server"), err)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func (s *server) setPlaintextRule(ctx context.Context, o options) error {
	const name = "pg_hba.conf"
	rules, err := os.ReadFile(filepath.Join(o.data, name))
	if o.tls != tlsRequired && !bytes.Contains(rules, []byte(rejectPlaintext)) {
		return nil // nothing to undo
	}
	if err != nil {
		return err
	}
	rules = bytes.ReplaceAll(rules, []byte(rejectPlaintext), nil)
	if o.tls == tlsRequired {
		rules = append([]byte(rejectPlaintext), rules...)
	}
	if _, err := writeDataFile(o.data, name, rules); err != nil {
		return err
	}
	// Compare with the time of the last reload, so that a pass that was interrupted before this point is completed.
	var stale bool
	err = s.conn.QueryRow(ctx, `SELECT (pg_stat_file($1)).modification + interval '1 second' > pg_conf_load_time()`, name).Scan(&stale)
	if err != nil || !stale {
		return err
	}
	return s.exec(ctx, "SELECT pg_reload_conf()")
}

// writeDataFile atomically replaces a file in the data directory, unless it has the content already. The file belongs
// to the directory's owner.
func writeDataFile(data, name string, content []byte) (changed bool, err error) {
	root, err := os.OpenRoot(data) // the server's user can create links there, and this process is root
	if err != nil {
		return false, err
	}
	defer root.Close()
	if old, err := root.ReadFile(name); err == nil && bytes.Equal(old, content) {
		return false, nil
	}
	info, err := root.Stat(".")
	if err != nil {
		return false, err
	}
	owner, temporary := info.Sys().(*syscall.Stat_t), name+".new"
	file, err := root.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return false, err
	}
	_, err = file.Write(content)
	if err = errors.Join(err, file.Chown(int(owner.Uid), int(owner.Gid)), file.Sync(), file.Close()); err != nil {
		return false, err
	}
	return true, root.Rename(temporary, name)
}
