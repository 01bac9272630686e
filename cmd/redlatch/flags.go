package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/internal/input"
)

// plainly says what is wrong with a flag's value where the error is that of strconv.
func plainly(flag *pflag.Flag, value string, err error) error {
	switch {
	case !errors.Is(err, strconv.ErrSyntax) && !errors.Is(err, strconv.ErrRange):
		return err
	case flag.Value.Type() == "bool":
		return fmt.Errorf("%q is neither true nor false", value)
	}
	return fmt.Errorf("%q is not an integer", value)
}

// durationValue is a flag whose value is a length of time. doubts collects what is
// worth a warning.
type durationValue struct {
	d      *time.Duration
	doubts *[]string
}

func (v durationValue) String() string {
	if v.d == nil || *v.d == 0 {
		return ""
	}
	return duration.Format(*v.d)
}

func (v durationValue) Type() string { return "DUR" }

func (v durationValue) Set(s string) error {
	d, doubt, err := duration.Parse(s)
	if err != nil {
		return err
	}
	if doubt != "" {
		*v.doubts = append(*v.doubts, doubt)
	}
	*v.d = d
	return nil
}

// trackedValue records that a duration was set. Unlike pflag's Changed, this includes values from
// the configuration.
type trackedValue struct {
	durationValue

	set *bool
}

func (v trackedValue) Set(s string) error {
	*v.set = true
	return v.durationValue.Set(s)
}

// leaseValue is how long a lease is, which is never 0.
type leaseValue struct{ durationValue }

func (v leaseValue) Set(s string) error {
	var d time.Duration
	if err := (durationValue{&d, v.doubts}).Set(s); err != nil {
		return err
	}
	if d == 0 {
		return errors.New("the TTL must be greater than 0; omit it to use the default")
	}
	*v.d = d
	return nil
}

// forever is a wait without end.
const forever time.Duration = -1

// waitValue is a length of time, or forever.
type waitValue struct{ durationValue }

func (v waitValue) Set(s string) error {
	if s == "forever" {
		*v.d = forever
		return nil
	}
	if err := v.durationValue.Set(s); err != nil {
		return fmt.Errorf("%w, or forever", err)
	}
	return nil
}

func (v waitValue) String() string {
	if v.d != nil && *v.d == forever {
		return "forever"
	}
	return v.durationValue.String()
}

// codeValue is an exit code. 600 is refused and not cut down to 88.
type codeValue struct{ n *int }

func (v codeValue) Type() string { return "N" }

func (v codeValue) String() string {
	if v.n == nil {
		return ""
	}
	return strconv.Itoa(*v.n)
}

func (v codeValue) Set(s string) error {
	n, err := strconv.ParseUint(s, 10, 8)
	if err != nil {
		return fmt.Errorf("invalid exit code %q: use a number from 0 to 255", s)
	}
	*v.n = int(n)
	return nil
}

// labelsValue is key=value, more than once.
type labelsValue struct{ m *map[string]string }

func (v labelsValue) Type() string   { return "KEY=VALUE" }
func (v labelsValue) String() string { return "" }

func (v labelsValue) Set(s string) error {
	key, value, ok := strings.Cut(s, "=")
	if !ok || key == "" {
		return fmt.Errorf("invalid label %q: use key=value", s)
	}
	if *v.m == nil {
		*v.m = make(map[string]string)
	}
	(*v.m)[key] = value
	return nil
}

// signalMapValue is FROM=TO, more than once.
type signalMapValue struct{ m *map[os.Signal]os.Signal }

func (v signalMapValue) Type() string   { return "FROM=TO" }
func (v signalMapValue) String() string { return "" }

func (v signalMapValue) Set(s string) error {
	from, to, ok := strings.Cut(strings.ToUpper(s), "=")
	if !ok {
		return fmt.Errorf("%q is not FROM=TO, such as TERM=INT", s)
	}
	a, knowsA := signalNamed(from)
	b, knowsB := signalNamed(to)
	switch {
	case !knowsA, a == os.Kill:
		return fmt.Errorf("%q: cannot forward signal %q", s, from)
	case !knowsB:
		return fmt.Errorf("%q: unknown signal %q", s, to)
	}
	if *v.m == nil {
		*v.m = make(map[os.Signal]os.Signal)
	}
	(*v.m)[a] = b
	return nil
}

// stdinSource is where the command's standard input comes from.
type stdinSource struct{ null bool }

func (v *stdinSource) Type() string { return "SOURCE" }

func (v *stdinSource) String() string {
	if v.null {
		return "null"
	}
	return "inherit"
}

func (v *stdinSource) Set(s string) error {
	if s != "null" && s != "inherit" {
		return fmt.Errorf("%q is neither inherit nor null", s)
	}
	v.null = s == "null"
	return nil
}

// progressPace is how often a wait is told.
type progressPace struct {
	never bool
	every time.Duration // 0: as is best
}

func (v *progressPace) Type() string { return "DUR" }

func (v *progressPace) String() string {
	switch {
	case v.never:
		return "never"
	case v.every > 0:
		return duration.Format(v.every)
	}
	return "auto"
}

func (v *progressPace) Set(s string) error {
	if s == "auto" || s == "never" {
		*v = progressPace{never: s == "never"}
		return nil
	}
	d, _, err := duration.Parse(s)
	if err != nil {
		return fmt.Errorf("%w, or auto, or never", err)
	}
	if d < time.Second {
		return fmt.Errorf("interval %s is too short: use at least 1s", s)
	}
	*v = progressPace{every: d}
	return nil
}

// storesValue is a store's URL, or those of several servers, each given by a flag of its own.
type storesValue struct {
	text  *string
	given int
}

func (v *storesValue) Type() string { return "string" }

func (v *storesValue) String() string {
	if v.text == nil {
		return ""
	}
	return *v.text
}

func (v *storesValue) Set(s string) error {
	s = input.Value(s)
	if v.given++; v.given == 1 {
		*v.text = s
		return nil
	}
	if s == "" || *v.text == "" {
		return errors.New("one of the URLs is empty")
	}
	*v.text += " " + s
	return nil
}

// placeValue says where a lock is, beside its name. An empty one would be the default's place,
// which is not what a script means whose variable is not set.
type placeValue struct{ text *string }

func (v placeValue) Type() string { return "string" }

func (v placeValue) String() string {
	if v.text == nil {
		return ""
	}
	return *v.text
}

func (v placeValue) Set(s string) error {
	s = input.Value(s)
	if s == "" {
		return errors.New("the value is empty; specify one or omit the flag")
	}
	*v.text = s
	return nil
}
