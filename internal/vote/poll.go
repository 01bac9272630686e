package vote

// Poll counts the responses of n servers to the renewal or release of a held claim.
type Poll struct {
	n, yes, no, failed int
}

// NewPoll returns an empty Poll for n servers.
func NewPoll(n int) Poll { return Poll{n: n} }

// Yes records a server on which the claim is held, or was held until this request.
func (p *Poll) Yes() { p.yes++ }

// No records a server on which the claim is not held.
func (p *Poll) No() { p.no++ }

// Failed records a server whose result is unknown.
func (p *Poll) Failed() { p.failed++ }

// State returns Won if a majority has the claim, and Lost if so many lack it that the rest cannot
// form a majority. Otherwise it returns Open, even if the poll is complete, because the outcome is
// unknown.
func (p *Poll) State() State {
	switch {
	case p.yes >= Majority(p.n):
		return Won
	case p.no > p.n-Majority(p.n):
		return Lost
	}
	return Open
}

// Complete reports whether every server has responded or failed.
func (p *Poll) Complete() bool { return p.yes+p.no+p.failed == p.n }

// Answered reports whether a majority has responded.
func (p *Poll) Answered() bool { return p.yes+p.no >= Majority(p.n) }
