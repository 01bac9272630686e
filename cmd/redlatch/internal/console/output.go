package console

import "io"

// Output remembers write errors, so that a command such as "redlatch ls > file" fails on a full
// disk without checking every write.
type Output struct {
	w   io.Writer
	Err error // the first write error
}

func (o *Output) Write(text []byte) (int, error) {
	n, err := o.w.Write(text)
	if err != nil && o.Err == nil {
		o.Err = err
	}
	return n, err
}
