package appbackup

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// environmentStep adds the environment of a removed module again.
type environmentStep struct{ basicStep }

func (environmentStep) describe(s step) string { return describeEnvironmentStep(s.Environment) }

func (environmentStep) advance(ctx context.Context, tx pgx.Tx, r runner, s *step) error {
	return r.restoreEnvironment(ctx, tx, s)
}
