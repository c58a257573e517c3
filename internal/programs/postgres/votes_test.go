package postgres

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/programs/provider/grants"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestOnlyListedMembersVote(t *testing.T) {
	conn, err := pgx.Connect(t.Context(), testenv.Database(t))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	s, g := &server{conn: conn}, grants.Grant{User: "shop_n1_1", Password: "new"}
	five, three := []string{"n1", "n2", "n3", "n4", "n5"}, []string{"n1", "n2", "n3"}
	for i, c := range []struct {
		member         string
		members        []string
		has            []grants.Grant
		enable, revoke bool
	}{
		{"n4", five, nil, false, false},
		{"n5", five, nil, false, false},
		{"n3", five, nil, false, true},
		{"n1", three, []grants.Grant{g}, false, false},
		{"n2", three, []grants.Grant{g}, true, false},
	} {
		if err := s.castVote(t.Context(), c.member, c.members, c.has); err != nil {
			t.Fatal(err)
		}
		if enable, revoke := s.votes.enable(g), s.votes.revoke(g.User); enable != c.enable || revoke != c.revoke {
			t.Errorf("vote %d: enable, revoke = %t, %t; want %t, %t", i, enable, revoke, c.enable, c.revoke)
		}
	}
}

func TestLoginChangesOnlyByMajority(t *testing.T) {
	g := grants.Grant{User: "shop_n1_1", Password: "new"}
	has, lacks := map[string]string{g.User: voteFor(g)}, map[string]string{}
	hasOther := map[string]string{g.User: voteFor(grants.Grant{User: g.User, Password: "old"})}
	for _, c := range []struct {
		name           string
		votes          votes
		enable, revoke bool
	}{
		{"one member is behind", votes{has, has, lacks}, true, false},
		{"one member has missed the revocation", votes{has, lacks, lacks}, false, true},
		{"two members disagree", votes{has, lacks}, false, false},
		{"the first after an outage has it", votes{has}, false, false},
		{"the first after an outage lacks it", votes{lacks}, false, false},
		{"two of five are the first after an outage", votes{lacks, lacks, nil, nil, nil}, false, false},
		{"the others have another password", votes{has, hasOther, hasOther}, false, false},
		{"a single server decides alone", nil, true, true},
	} {
		if enable, revoke := c.votes.enable(g), c.votes.revoke(g.User); enable != c.enable || revoke != c.revoke {
			t.Errorf("%s: enable, revoke = %t, %t; want %t, %t", c.name, enable, revoke, c.enable, c.revoke)
		}
	}
}
