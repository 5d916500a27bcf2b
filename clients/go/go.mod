module fanfare

go 1.22
