package genesis

import (
	"testing"

	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/schema"
)

func TestResumedMoveAcceptsAnotherDatabaseUntilCopied(t *testing.T) {
	services := func(database, broker string) external.Services {
		return external.Services{
			Database: schema.Credential{URL: "postgres://" + database + "/mesh"}, Broker: schema.Credential{URL: "amqps://" + broker + "/"},
		}
	}
	first := services("mesh:old@db1", "mq1")
	for _, c := range []struct {
		name                    string
		state                   moveState
		to                      external.Services
		refused, checksDatabase bool
	}{
		{name: "before the copy", to: first, checksDatabase: true},
		{name: "new password for a partial copy", state: moveState{Copying: true}, to: services("mesh:new@db1", "mq1")},
		{name: "another database", state: moveState{Copying: true}, to: services("mesh:old@db2", "mq1"), checksDatabase: true},
		{name: "another database after the copy", state: moveState{Copying: true, Copied: true}, to: services("mesh:old@db2", "mq1"), refused: true},
		{name: "another broker", to: services("mesh:old@db1", "mq2"), refused: true, checksDatabase: true},
	} {
		c.state.Services = first
		if err := c.state.redirect(c.to); (err != nil) != c.refused {
			t.Errorf("%s: error = %v, want refused = %t", c.name, err, c.refused)
		}
		if got := c.state.untouched().HasDatabase(); got != c.checksDatabase {
			t.Errorf("%s: database is checked = %t, want %t", c.name, got, c.checksDatabase)
		}
	}
}
