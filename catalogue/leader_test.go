package catalogue

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestStandbyRenewsRegistration(t *testing.T) {
	t.Parallel()
	url := testenv.Database(t)
	pool, err := store.Open(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	if err := Migrate(t.Context(), pool); err != nil {
		t.Fatal(err)
	}
	service, err := New(pool, Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer service.git.Close()
	leader, waiting := connectDatabase(t, url), connectDatabase(t, url)
	if err := service.acquireLeadership(t.Context(), leader, time.Minute); err != nil {
		t.Fatal(err)
	}
	var seen time.Time
	readSeenAt := func() {
		t.Helper()
		if err := pool.QueryRow(t.Context(), `SELECT seen_at FROM catalogue.instances`).Scan(&seen); err != nil {
			t.Fatal(err)
		}
	}
	readSeenAt()
	acquired := make(chan error, 1)
	go func() { acquired <- service.acquireLeadership(t.Context(), waiting, 20*time.Millisecond) }()
	for range 3 { // heartbeats must continue while waiting for the lock; check several, since the first is sent before the wait
		for before := seen; !seen.After(before); {
			select {
			case err := <-acquired:
				t.Fatalf("acquireLeadership returned %v while another connection held the lock", err)
			default:
				readSeenAt()
			}
		}
	}
	closeConn(leader)
	if err := <-acquired; err != nil {
		t.Errorf("standby failed to take over: %v", err)
	}
}

func connectDatabase(t *testing.T, url string) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeConn(conn) })
	return conn
}
