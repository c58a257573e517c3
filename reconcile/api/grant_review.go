package api

// GrantReview describes the effects of a grant that its author may not expect. It changes nothing.
var GrantReview = Call[Grant, GrantReviewOut]{"operators", "review-grant", "mesh:iam:write", Query}

// GrantReviewOut holds the result of [GrantReview].
type GrantReviewOut struct {
	// Warnings name a module or node that does not exist, and a role that gives root on every node.
	Warnings []PlanWarning `json:"warnings,omitempty"`
}
