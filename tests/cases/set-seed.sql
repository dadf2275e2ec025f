-- SET seed has the effect of setseed().
SET seed = 0.5;
SELECT random();
SET SEED TO -0.25;
SELECT random();
SET seed = 2;
SET seed = 'x';
