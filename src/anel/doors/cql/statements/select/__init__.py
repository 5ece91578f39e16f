"""SELECT: restrictions, selectors, paging and results."""
