package join

import "context"

// AwaitHeard calls [Joined.WaitForFirstReport].
//
// Deprecated: use WaitForFirstReport.
func (j *Joined) AwaitHeard(ctx context.Context) error {
	return j.WaitForFirstReport(ctx)
}
