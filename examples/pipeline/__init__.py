"""An order goes through a table, a topic, two queues and three functions."""
