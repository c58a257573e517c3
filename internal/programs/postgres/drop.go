package postgres

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/internal/programs/provider/grants"
)

// dropDatabase deletes a module's database, its extra databases, its owner and its logins. It can be repeated.
func (s *server) dropDatabase(ctx context.Context, request grants.DropRequest, all []grants.Grant, unreadable []string) error {
	name := request.Database
	d, exists := s.databases[name]
	owned := s.roles[name].holdsDataOf(request.Owner)
	if err := request.CheckUnused(all, unreadable); err != nil {
		return err
	}
	switch {
	case exists && (!owned || d.owner != name):
		return grants.Refuse("database %s does not belong to module %s", name, request.Owner)
	case !owned:
		return nil
	}
	for other, extra := range s.databases {
		if extra.owner != name || grants.ExtrasOf(name, other) == nil {
			continue
		}
		if err := s.exec(ctx, "DROP DATABASE IF EXISTS "+quoteName(other)); err != nil {
			return fmt.Errorf("drop database %s: %w", other, err)
		}
		delete(s.databases, other)
	}
	if err := s.exec(ctx, "DROP DATABASE IF EXISTS "+quoteName(name)); err != nil {
		return fmt.Errorf("drop database %s: %w", name, err)
	}
	ownsAnother := map[string]bool{} // such as one that a reverted restore has kept; PostgreSQL cannot drop its owner
	for other, d := range s.databases {
		if other != name {
			ownsAnother[d.owner] = true
		}
	}
	var statements []string
	for roleName, r := range s.roles {
		if r.database == name && !ownsAnother[roleName] {
			statements = append(statements, "DROP ROLE "+quoteName(roleName))
		}
	}
	if err := s.exec(ctx, statements...); err != nil {
		return fmt.Errorf("drop the roles of database %s: %w", name, err)
	}
	s.log.Info("database dropped", "database", name, "module", request.Owner)
	return nil
}
