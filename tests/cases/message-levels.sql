-- client_min_messages takes two levels that its list of values leaves out.
SET client_min_messages = debug;
SHOW client_min_messages;
SET client_min_messages = INFO;
SHOW client_min_messages;
SET client_min_messages = loud;
RESET client_min_messages;
