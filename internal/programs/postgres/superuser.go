package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mesh-control/mesh/internal/programs/provider/grants"
)

// wrongPassword is PostgreSQL's invalid_password error code.
const wrongPassword = "28P01"

func readSuperuserPassword(o options) (string, error) {
	if o.member != "" { // its socket needs none
		return "", nil
	}
	password, err := os.ReadFile(o.passwordFile)
	return strings.TrimSpace(string(password)), err
}

// connectAsSuperuser connects to PostgreSQL over TCP. If the password is rejected, it connects through the
// Unix socket, resets the superuser's password to the given one, and retries.
func connectAsSuperuser(ctx context.Context, o options, password string, log *slog.Logger) (*pgx.Conn, error) {
	conn, err := dial(ctx, o, o.host, strconv.Itoa(o.port), password)
	var refused *pgconn.PgError
	if o.socket == "" || !errors.As(err, &refused) || refused.Code != wrongPassword {
		return conn, err
	}
	if err := setSuperuserPassword(ctx, o, password); err != nil {
		return nil, fmt.Errorf("PostgreSQL rejects the superuser password in file %s, and resetting the password failed: %w", o.passwordFile, err)
	}
	log.Info("superuser password updated", "role", o.user)
	return dial(ctx, o, o.host, strconv.Itoa(o.port), password)
}

// checkConnection is the provisioner's health check. Consumers on the server's node take the same path.
func checkConnection(ctx context.Context, o options) error {
	password, err := readSuperuserPassword(o)
	if err != nil {
		return err
	}
	conn, err := dial(ctx, o, o.host, strconv.Itoa(o.port), password)
	if err != nil {
		return err
	}
	return conn.Close(ctx)
}

func setSuperuserPassword(ctx context.Context, o options, password string) error {
	// Take the port number from the Unix socket's file name, which looks like .s.PGSQL.5432.
	conn, err := dial(ctx, o, filepath.Dir(o.socket), strings.TrimPrefix(filepath.Ext(o.socket), "."), "")
	if err != nil {
		return err
	}
	defer conn.Close(context.WithoutCancel(ctx))
	_, err = conn.Exec(ctx, "ALTER ROLE "+pgx.Identifier{o.user}.Sanitize()+" PASSWORD "+quoteLiteral(scramVerifier(password)))
	return err
}

// dial connects to the server. host is a host name or the directory of a Unix socket.
func dial(ctx context.Context, o options, host, port, password string) (*pgx.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	query := url.Values{
		"host": {host}, "port": {port}, "user": {o.user}, "password": {password},
		"dbname": {"postgres"}, "application_name": {"provisioner"},
	}
	conn, err := pgx.Connect(ctx, "postgres:///?"+query.Encode())
	if err != nil {
		return nil, connectError{err}
	}
	return conn, nil
}

// connectError strips the connection string from the start of the driver's error message.
type connectError struct{ error }

func (e connectError) Unwrap() []error { return []error{e.error, grants.ErrUnreachable} }

func (e connectError) Error() string {
	text := e.error.Error()
	if _, after, found := strings.Cut(text, "`: "); found {
		text = after
	}
	return "connect to the server: " + text
}
