-- Integer settings take exponents, and SET SESSION CHARACTERISTICS sets the default for DEFERRABLE.
SET lock_timeout = 1e3;
SHOW lock_timeout;
SET lock_timeout = '1.5E+1 s';
SHOW lock_timeout;
SET lock_timeout = '1e';
SET lock_timeout = 'inf';
SET SESSION CHARACTERISTICS AS TRANSACTION DEFERRABLE;
SHOW default_transaction_deferrable;
SET SESSION CHARACTERISTICS AS TRANSACTION NOT DEFERRABLE;
SHOW default_transaction_deferrable;
