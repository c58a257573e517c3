package schema

// checkJobs rejects job fields that contradict each other.
func (mc moduleChecker) checkJobs() {
	for i, r := range mc.resources {
		at := mc.at.child("resources", i)
		if r.When != "" && r.Schedule != "" {
			mc.addError(at.child("schedule"), `cannot be combined with "when"; define two jobs instead`)
		}
		if r.TimeZone != "" && r.Schedule == "" {
			mc.addError(at.child("time-zone"), `applies only to a job with a "schedule"`)
		}
	}
}
